"""The proxy remembers of the transactions that begin with one digest what the SQL does not show (pure)."""

LEADER_TURNS = 16
"""After a first read without rows, this many in a row must return some before one is local again."""
WRITING_TURNS = 16
"""After this many in a row have written without a gain from local reads, the next is expected to."""
OWN_QUERIES = 2
"""A split that ends in a write costs the leader this many queries: the snapshot, and the deferred locks."""


class TransactionProfile:
    """A profile says why a kind of transaction had better begin on the leader.

    Attributes:
        leader_turns: how many first reads are still to run there, since an empty local one runs twice.
        leader_users: the users whose read-only transactions have had to read tables on the leader, each with
            the monotonic time until which further ones begin there.
    """

    __slots__ = ("_writing_turns", "leader_turns", "leader_users")

    def __init__(self) -> None:
        self.leader_turns = self._writing_turns = 0
        self.leader_users: dict[str, float] = {}

    @property
    def expects_write(self) -> bool:
        """Return whether all recent transactions have written, and have spared the leader nothing."""
        return self._writing_turns >= WRITING_TURNS

    def note_end_of_reads(self, *, writes: bool, local_reads: int) -> None:
        """Record whether a transaction goes on to write after its read-only queries, wherever
        these have run.
        """
        self._writing_turns = self._writing_turns + 1 if writes and local_reads <= OWN_QUERIES else 0

    def note_first_read(self, *, found_rows: bool) -> None:
        """Record whether a transaction's first read has returned a row."""
        self.leader_turns = max(0, self.leader_turns - 1) if found_rows else LEADER_TURNS
