"""The classifier caches each `Statement` by its digest and its structure, and applies the rules on a miss."""

import functools
import gc
import time
from collections.abc import Callable
from dataclasses import dataclass, replace

from wolfscale.mysql.lexer import LexerMode, decode_sql, is_multibyte_unsafe, tokenize
from wolfscale.proxy.rules.apart import apart
from wolfscale.proxy.rules.classification import classify_tokens
from wolfscale.proxy.rules.digest import CACHE_ENTRIES, MAX_DIGESTED_BYTES, MAX_WHOLE_BYTES, Digests
from wolfscale.proxy.rules.parse_budget import ParseBudget
from wolfscale.proxy.rules.statement import Kind, Statement, on_leader

MAX_MODES = 16
"""The cache holds this many combinations of server version and sql_mode; no real workload needs more."""


class Classifier:
    """A classifier classifies SQL and caches the results.

    Attributes:
        hits: the number of cache hits.
        misses: the number of cache misses.
        budget: the time that is left for pending parses.
    """

    def __init__(self, *, node_account: str = "", entries: int = CACHE_ENTRIES) -> None:
        """Start with an empty cache.

        Args:
            node_account: the name of the node's own account, which clients may not touch.
            entries: the maximum number of cached digests, and of structures, for each lexer mode.
        """
        self.hits = 0
        self.misses = 0
        self.budget = ParseBudget()
        self._node_account = node_account
        self._entries = entries
        self._digests: dict[tuple[LexerMode, bool], Digests] = {}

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
        self,
        sql: bytes,
        mode: LexerMode,
        *,
        prepared: bool = False,
        character_set: str = "",
        parses: bool = True,
    ) -> Statement:
        """Classify SQL, which may contain several statements.

        Args:
            sql: the SQL as the client sent it.
            mode: the session's lexer mode.
            prepared: whether the SQL comes from COM_STMT_PREPARE, and so may contain parameters.
            character_set: the session's character_set_client, or "" if the lexer can read it byte by byte.
            parses: whether to parse a query at once, whatever the budget. Sessions pass false, and get a
                statement with a `pending` parse instead.
        """
        text = self._text(sql, mode, prepared, character_set)
        if (statement := self._look_up(text)) is not None:
            return statement
        read = None if parses else text.digests.unparsed_read(sql, text.digest)
        return text.finish(read or text.rules(parses=parses))

    def find(self, sql: bytes, mode: LexerMode, *, prepared: bool) -> Statement | None:
        """Return a statement's classification if it is cached and the relay may use it."""
        statement = self.digests(mode, prepared=prepared).find(sql)
        self.hits += statement is not None
        return statement

    async def classify_apart(
        self,
        sql: bytes,
        mode: LexerMode,
        *,
        prepared: bool = False,
        character_set: str = "",
        parses: bool = True,
    ) -> Statement:
        """Classify long SQL in another thread, so that other sessions keep running; see `classify`."""
        text = self._text(sql, mode, prepared, character_set)
        if (statement := self._look_up(text)) is not None:
            return statement
        rules = functools.partial(text.rules, parses=parses)
        return text.finish(await apart(sql, rules))

    def _text(self, sql: bytes, mode: LexerMode, prepared: bool, character_set: str) -> _Text:
        is_remembered = len(sql) <= MAX_DIGESTED_BYTES and not is_multibyte_unsafe(character_set)
        digests = self.digests(mode, prepared=prepared)
        rules = functools.partial(self.classify_uncached, sql, mode, character_set=character_set)
        return _Text(sql, digests.digest(sql) if is_remembered else b"", digests, rules, self.budget)

    def _look_up(self, text: _Text) -> Statement | None:
        statement = text.cached()
        self.hits += statement is not None
        self.misses += statement is None
        return statement

    def classify_uncached(
        self, sql: bytes, mode: LexerMode, *, character_set: str = "", parses: bool = True
    ) -> Statement:
        """Classify SQL by the rules alone, bypassing the cache.

        In gbk, big5, sjis and cp932 no statement is a local read, because the proxy may parse such SQL
        differently from the server in corner cases.
        """
        tokens = tokenize(decode_sql(sql, character_set), mode)
        statement = classify_tokens(tokens, mode, self._node_account, parses=parses)
        if statement.kind is Kind.READ and is_multibyte_unsafe(character_set):
            return replace(on_leader(statement), reason=f"a query in the character set {character_set}")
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


@dataclass(slots=True)
class _Text:
    """This SQL is being classified; it is the `PendingParse` of a query that is left unparsed."""

    sql: bytes
    digest: bytes
    digests: Digests
    rules: Callable[..., Statement]
    budget: ParseBudget

    def cached(self) -> Statement | None:
        return self.digests.get_for_task(self.sql, self.digest) if self.digest else None

    def finish(self, statement: Statement) -> Statement:
        if statement.unparsed:
            return replace(statement, pending=self)
        return self.digests.remember(self.sql, self.digest, statement)

    def is_ready(self, user: bytes) -> bool:
        return self.budget.has_time(user) or self.cached() is not None

    async def parse(self, user: bytes) -> Statement:
        if (statement := self.cached()) is not None:
            return statement
        if len(self.sql) <= MAX_WHOLE_BYTES and self.budget.has_time(user):
            return await self._parse(user)
        async with self.budget.queue(user):
            # Many sessions may have lined up with the same query.
            if (statement := self.cached()) is not None:
                return statement
            await self.budget.wait(user)
            return await self._parse(user)

    async def _parse(self, user: bytes) -> Statement:
        # The thread is not abandoned at a KILL, since nobody would pay for it.
        statement, seconds = await apart(self.sql, functools.partial(_timed, self.rules), abandons=False)
        statement, more_seconds = _timed(functools.partial(self.finish, statement))
        self.budget.charge(user, seconds + more_seconds)
        return statement


def _timed(classify: Callable[[], Statement]) -> tuple[Statement, float]:
    """Return a classification, and the processor time in seconds that this thread has spent on it."""
    # A full garbage collection that happened to fall here could cost one query the whole reserve.
    if collects := gc.isenabled():
        gc.disable()
    try:
        began = time.thread_time()
        return classify(), time.thread_time() - began
    finally:
        if collects:
            gc.enable()
