"""The proxy remembers of the transactions that begin with one digest what the SQL does not show (pure)."""

LEADER_TURNS = 16
"""After a first read without rows, this many in a row must return some before one is local again."""


class TransactionProfile:
    """A profile says why a kind of transaction had better begin on the leader.

    Attributes:
        leader_turns: how many first reads are still to run there, since an empty local one runs twice.
        leader_users: the users whose read-only transactions have had to read tables on the leader.
    """

    __slots__ = ("leader_turns", "leader_users")

    def __init__(self) -> None:
        self.leader_turns = 0
        self.leader_users: tuple[str, ...] = ()

    def note_first_read(self, *, found_rows: bool) -> None:
        """Record whether a transaction's first read has returned a row."""
        self.leader_turns = max(0, self.leader_turns - 1) if found_rows else LEADER_TURNS
