"""The proxy remembers of the transactions that begin with one digest what the SQL does not show (pure)."""

from collections.abc import Set

LEADER_TURNS = 16
"""After a first read without rows, this many in a row must return some before one is local again."""
WRITING_TURNS = 16
"""After this many in a row have written too soon to gain from local reads, the next is expected to."""
OWN_QUERIES = 2
"""A split that ends in a write costs the leader this many queries: the snapshot, and the deferred locks."""
REMEMBERED_TURNS = 8
"""A table is remembered for at least this many transactions after its last read, and at most twice that."""
MAX_SLOTS = 256
"""No further tables are remembered beyond this many slots, as when many schemas share a digest."""

_NO_SLOTS: frozenset[int] = frozenset()


class TransactionProfile:
    """A profile says what a kind of transaction reads, and why it had better begin on the leader.

    Attributes:
        leader_turns: how many first reads are still to run there, since an empty local one runs twice.
        leader_users: the users whose read-only transactions have had to read tables on the leader, each with
            the monotonic time until which further ones begin there.
        slots: the slots of the tables that recent transactions have read before their first write.
    """

    __slots__ = ("_newer_slots", "_turns", "_writing_turns", "leader_turns", "leader_users", "slots")

    def __init__(self) -> None:
        self.leader_turns = self._turns = self._writing_turns = 0
        self.slots = self._newer_slots = _NO_SLOTS
        self.leader_users: dict[str, float] = {}

    def note_transaction(self) -> None:
        """Record that a transaction begins, and forget the tables that no recent one has read."""
        self._turns += 1
        if self._turns % REMEMBERED_TURNS == 0:
            self.slots, self._newer_slots = self._newer_slots, _NO_SLOTS

    def note_read(self, slots: Set[int]) -> None:
        """Record the slots of a read's tables."""
        if not slots <= self._newer_slots and len(self._newer_slots) < MAX_SLOTS:
            self._newer_slots |= slots
            self.slots |= slots

    def expects_write(self, *, reads: int) -> bool:
        """Return whether a transaction with so many reads will likely write before a split has paid."""
        return self._writing_turns >= WRITING_TURNS and reads < OWN_QUERIES

    def note_end_of_reads(self, *, writes: bool, reads: int) -> None:
        """Record whether a transaction goes on to write after so many reads, wherever these have run."""
        self._writing_turns = self._writing_turns + 1 if writes and reads <= OWN_QUERIES else 0

    def note_first_read(self, *, found_rows: bool) -> None:
        """Record whether a transaction's first read has returned a row."""
        self.leader_turns = max(0, self.leader_turns - 1) if found_rows else LEADER_TURNS
