"""The proxy learns from the transactions that begin with one digest what the next one will do (pure)."""

from collections.abc import Set

from wolfscale.mysql.changed_tables import TableName

MAX_CREDIT = 32
"""Past gains make up for later losses up to this many statements."""
FIRST_PAUSE_SECONDS, MAX_PAUSE_SECONDS = 0.05, 10.0
"""Transactions go straight to the leader for this long after a loss, and longer after each further one."""
STREAK = 16
"""A table is expected once this many transactions in a row have read it."""
MAX_USERS, MAX_TABLES = 4, 32
"""A profile counts the tables of this many users, and this many tables for each."""


class TransactionProfile:
    """A profile says whether local reads pay for a kind of transaction, and which tables it reads.

    Attributes:
        paused_until: until when such transactions go straight to the leader, by the monotonic clock.
    """

    __slots__ = ("_credit", "_pause_seconds", "_streaks", "paused_until")

    def __init__(self) -> None:
        self.paused_until = 0.0
        self._credit = 0
        self._pause_seconds = FIRST_PAUSE_SECONDS
        self._streaks: dict[str, dict[TableName, int]] = {}

    def note_gain(self, statements: int, now: float) -> None:
        """Record how many statements a transaction has spared the leader; a loss is negative."""
        self._credit = min(self._credit + statements, MAX_CREDIT)
        if self._credit == MAX_CREDIT:
            self._pause_seconds = FIRST_PAUSE_SECONDS
        elif self._credit < 0:
            self._credit = 0
            if now >= self.paused_until:
                self.paused_until = now + self._pause_seconds
                self._pause_seconds = min(4 * self._pause_seconds, MAX_PAUSE_SECONDS)

    def note_tables(self, user: str, tables: Set[TableName]) -> None:
        """Record the tables that a user's transaction has read."""
        before = self._streaks.pop(user, {})
        if len(self._streaks) >= MAX_USERS:
            del self._streaks[next(iter(self._streaks))]
        self._streaks[user] = {table: before.get(table, 0) + 1 for table in sorted(tables)[:MAX_TABLES]}

    def expected_tables(self, user: str) -> set[TableName]:
        """Return the tables that all of a user's recent transactions have read."""
        return {table for table, streak in self._streaks.get(user, {}).items() if streak >= STREAK}
