"""From a text to a `Statement`: a digest without literals, a bounded cache, and the rules on a miss."""

import functools

import trio

from wolfscale.proxy.rules.classification import classify_tokens
from wolfscale.proxy.rules.digest import MAX_DIGESTED_BYTES, Digests
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.sql.lexer import LexerMode, decode_sql, is_multibyte_unsafe, tokenize

CACHE_ENTRIES = 10_000
MAX_MODES = 16
"""Server versions times sql_modes; more is somebody playing."""


class Classifier:
    """Classifies texts, and remembers.

    Attributes:
        hits: how many came from the cache.
        misses: how many did not.
    """

    def __init__(self, *, node_account: str = "", entries: int = CACHE_ENTRIES) -> None:
        """Start with an empty cache.

        Args:
            node_account: the name of the node's own account, which clients may not touch.
            entries: how many digests are kept.
        """
        self.hits = 0
        self.misses = 0
        self._node_account = node_account
        self._entries = entries
        self._digests: dict[tuple[LexerMode, bool], Digests] = {}
        # One thread beside that of the sessions is enough to share the interpreter with.
        self._apart = trio.CapacityLimiter(1)

    @property
    def node_account(self) -> str:
        """The name of the node's own account; setting it forgets what was judged under another."""
        return self._node_account

    @node_account.setter
    def node_account(self, name: str) -> None:
        if name != self._node_account:
            self._node_account = name
            for digests in self._digests.values():
                digests.statements.clear()

    def classify(
        self, sql: bytes, mode: LexerMode, *, prepared: bool = False, character_set: str = ""
    ) -> Statement:
        """Classify a text, which may hold several statements.

        Args:
            sql: as the client sent it.
            mode: how the session's server reads it.
            prepared: it is to be prepared in the binary protocol, so it may hold parameters.
            character_set: the session's character_set_client, "" when it is one that needs no care.
        """
        if is_multibyte_unsafe(character_set):
            self.misses += 1
            return self.classify_uncached(sql, mode, character_set=character_set)
        digests = self.digests(mode, prepared=prepared)
        digest = digests.digest(sql)
        statement = digests.get(digest)
        if statement is not None:
            self.hits += 1
            return statement
        self.misses += 1
        statement = self.classify_uncached(sql, mode)
        digests.remember(digest, statement, entries=self._entries)
        return statement

    def find(self, sql: bytes, mode: LexerMode, *, prepared: bool) -> Statement | None:
        """Return a statement's classification if it is cached and the relay may go by it."""
        statement = self.digests(mode, prepared=prepared).find(sql)
        self.hits += statement is not None
        return statement

    async def classify_apart(
        self, sql: bytes, mode: LexerMode, *, prepared: bool = False, character_set: str = ""
    ) -> Statement:
        """Classify a text that it takes long to judge: in another thread, so that other sessions get turns.

        The arguments are those of `classify`.
        """
        is_remembered = len(sql) <= MAX_DIGESTED_BYTES and not is_multibyte_unsafe(character_set)
        digests = self.digests(mode, prepared=prepared)
        digest = digests.digest(sql) if is_remembered else b""
        statement = digests.get(digest)
        if statement is not None:
            self.hits += 1
            return statement
        self.misses += 1
        statement = await trio.to_thread.run_sync(
            functools.partial(self.classify_uncached, sql, mode, character_set=character_set),
            abandon_on_cancel=True,
            limiter=self._apart,
        )
        digests.remember(digest, statement, entries=self._entries)
        return statement

    def classify_uncached(self, sql: bytes, mode: LexerMode, *, character_set: str = "") -> Statement:
        """Classify a text by the rules alone.

        In a character set that needs care nothing is a local read: our reading of such a text may differ from
        the server's in a corner.
        """
        statement = classify_tokens(tokenize(decode_sql(sql, character_set), mode), mode, self._node_account)
        if statement.kind is Kind.READ and is_multibyte_unsafe(character_set):
            return Statement(kind=Kind.OTHER, reason=f"a query in {character_set}", evaluates=True)
        return statement

    def digests(self, mode: LexerMode, *, prepared: bool = False) -> Digests:
        """What is known of the texts of a mode; stays true while the classifier lives."""
        digests = self._digests.get((mode, prepared))
        if digests is None:
            if len(self._digests) >= MAX_MODES:
                for forgotten in self._digests.values():
                    forgotten.statements.clear()
                self._digests.clear()
            digests = self._digests[mode, prepared] = Digests(mode)
        return digests
