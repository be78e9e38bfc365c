"""The leader tells members and proxies which tables the work under `LOCK TABLES ... WRITE` may change."""

import msgspec

STILL_LOCKED = 1 << 62
"""This GTID sequence, which no replica reaches, stands for the end of a write lock that is still held."""
ANY_TABLE = -1
"""This slot stands for all tables."""


class LockedSlots(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """This list has the present and the recent write locks, by the slots of `table_changes.slot_of`.

    Attributes:
        version: the leader's term, and a number that grows with each change in that term.
        until: for each slot, the GTID sequence below which a replica may show half-done work.
        forgotten: a GTID sequence at which all locks that are no longer listed had ended.
    """

    version: tuple[int, int] = (0, 0)
    until: tuple[tuple[int, int], ...] = ()
    forgotten: int = 0

    @classmethod
    def unknown(cls, term: int, until: int) -> LockedSlots:
        """Return the list for locks whose tables are not named, such as a former leader's."""
        return cls(version=(term, 0), until=((ANY_TABLE, until),))

    @property
    def newest(self) -> int:
        """Return the GTID sequence from which a replica shows no half-done work in any table."""
        return max([self.forgotten, *(until for _, until in self.until)])

    @property
    def released(self) -> int:
        """Return the GTID sequence of the newest release."""
        return max([self.forgotten, *(until for _, until in self.until if until != STILL_LOCKED)])
