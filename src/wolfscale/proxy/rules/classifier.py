"""The classifier caches each `Statement` by its digest and its structure, and applies the rules on a miss."""

import functools
from dataclasses import replace

import trio

from wolfscale.mysql.lexer import LexerMode, decode_sql, is_multibyte_unsafe, tokenize
from wolfscale.proxy.rules.classification import classify_tokens
from wolfscale.proxy.rules.digest import CACHE_ENTRIES, MAX_DIGESTED_BYTES, Digests
from wolfscale.proxy.rules.statement import Kind, Statement, on_leader

MAX_MODES = 16
"""The cache holds this many combinations of server version and sql_mode; no real workload needs more."""


class Classifier:
    """A classifier classifies SQL and caches the results.

    Attributes:
        hits: the number of cache hits.
        misses: the number of cache misses.
    """

    def __init__(self, *, node_account: str = "", entries: int = CACHE_ENTRIES) -> None:
        """Start with an empty cache.

        Args:
            node_account: the name of the node's own account, which clients may not touch.
            entries: the maximum number of cached digests, and of structures, for each lexer mode.
        """
        self.hits = 0
        self.misses = 0
        self._node_account = node_account
        self._entries = entries
        self._digests: dict[tuple[LexerMode, bool], Digests] = {}
        # The sessions' thread shares the interpreter lock with at most one classifying thread.
        self._apart = trio.CapacityLimiter(1)

    @property
    def node_account(self) -> str:
        """Return the name of the node's own account; setting another name clears the cache."""
        return self._node_account

    @node_account.setter
    def node_account(self, name: str) -> None:
        if name != self._node_account:
            self._node_account = name
            for digests in self._digests.values():
                digests.clear()

    def classify(
        self, sql: bytes, mode: LexerMode, *, prepared: bool = False, character_set: str = ""
    ) -> Statement:
        """Classify SQL, which may contain several statements.

        Args:
            sql: the SQL as the client sent it.
            mode: the session's lexer mode.
            prepared: whether the SQL comes from COM_STMT_PREPARE, and so may contain parameters.
            character_set: the session's character_set_client, or "" if the lexer can read it byte by byte.
        """
        if is_multibyte_unsafe(character_set):
            self.misses += 1
            return self.classify_uncached(sql, mode, character_set=character_set)
        digests = self.digests(mode, prepared=prepared)
        digest = digests.digest(sql)
        statement = digests.get(sql, digest)
        if statement is not None:
            self.hits += 1
            return statement
        self.misses += 1
        statement = self.classify_uncached(sql, mode)
        return digests.remember(sql, digest, statement)

    def find(self, sql: bytes, mode: LexerMode, *, prepared: bool) -> Statement | None:
        """Return a statement's classification if it is cached and the relay may use it."""
        statement = self.digests(mode, prepared=prepared).find(sql)
        self.hits += statement is not None
        return statement

    async def classify_apart(
        self, sql: bytes, mode: LexerMode, *, prepared: bool = False, character_set: str = ""
    ) -> Statement:
        """Classify long SQL in another thread, so that other sessions keep running.

        One such thread runs at a time. It shares the interpreter lock, so other sessions wait a few
        milliseconds at each switch instead of for the whole classification. The arguments are those of
        `classify`.
        """
        is_remembered = len(sql) <= MAX_DIGESTED_BYTES and not is_multibyte_unsafe(character_set)
        digests = self.digests(mode, prepared=prepared)
        digest = digests.digest(sql) if is_remembered else b""
        statement = digests.get(sql, digest)
        if statement is not None:
            self.hits += 1
            return statement
        self.misses += 1
        statement = await trio.to_thread.run_sync(
            functools.partial(self.classify_uncached, sql, mode, character_set=character_set),
            abandon_on_cancel=True,
            limiter=self._apart,
        )
        return digests.remember(sql, digest, statement)

    def classify_uncached(self, sql: bytes, mode: LexerMode, *, character_set: str = "") -> Statement:
        """Classify SQL by the rules alone, bypassing the cache.

        In gbk, big5, sjis and cp932 no statement is a local read, because the proxy may parse such SQL
        differently from the server in corner cases.
        """
        statement = classify_tokens(tokenize(decode_sql(sql, character_set), mode), mode, self._node_account)
        if statement.kind is Kind.READ and is_multibyte_unsafe(character_set):
            return replace(on_leader(statement), reason=f"a query in {character_set}")
        return statement

    def digests(self, mode: LexerMode, *, prepared: bool = False) -> Digests:
        """Return the cache for a lexer mode; the caller may keep it as long as the classifier lives."""
        digests = self._digests.get((mode, prepared))
        if digests is None:
            if len(self._digests) >= MAX_MODES:
                for forgotten in self._digests.values():
                    forgotten.clear()
                self._digests.clear()
            digests = self._digests[mode, prepared] = Digests(mode, self._entries)
        return digests
