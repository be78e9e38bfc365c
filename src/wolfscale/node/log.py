"""The rest of the program reads committed entries and proposes new ones through this module."""

from collections.abc import Sequence

from wolfscale.common.tasks.changes import Changes
from wolfscale.node.driver import Driver
from wolfscale.raft.errors import LogCompacted
from wolfscale.raft.types import Entry, Index, Term


class CommittedLog:
    """This view of a node's Raft log has the interface that the replication package expects.

    Args:
        driver: the node's Raft driver.
    """

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._storage = driver.storage

    @property
    def changes(self) -> Changes:
        """Return the notifier that fires when the commit index advances, and when the node stops."""
        return self._driver.commits

    @property
    def first_index(self) -> Index:
        """Return the index of the oldest entry that is still in the log."""
        return self._storage.first_index

    @property
    def last_index(self) -> Index:
        """Return the index of the last entry, committed or not."""
        return self._driver.raft.last_index

    @property
    def commit_index(self) -> Index:
        """Return the index up to which all entries are committed, and durable on this node."""
        return self._driver.commit_index

    @property
    def unpersisted_bytes(self) -> int:
        """Return the size in bytes of the entries that are waiting for the disk."""
        return self._driver.unpersisted_bytes

    def propose(self, datas: Sequence[bytes], *, term: int) -> Index:
        """Propose entries in the given order, and return the last entry's index without waiting.

        Args:
            datas: the entries' data.
            term: the term that this node must be leading.

        Raises:
            NotLeader: this node does not lead.
            ProposalDropped: this node leads another term, or is transferring leadership.
            NodeStopped: this node is stopping.
        """
        return self._driver.propose(datas, term=term)

    def read(self, first: int, last: int, max_bytes: int) -> Sequence[Entry]:
        """Return committed entries from `first` to `last` that fit in `max_bytes`, but at least one.

        The result is empty if `first` is not committed yet, or is above `last`.

        Raises:
            LogCompacted: `first` is no longer in the log.
            WalError: the log is damaged on disk.
        """
        if first < self.first_index:
            raise LogCompacted(Index(first), self._storage.base.index)
        last = min(last, self.commit_index)
        if first > last:
            return ()
        return self._storage.entries(Index(first), Index(last), max_bytes)

    def term_at(self, index: int) -> Term:
        """Return the term of the entry at `index`.

        Raises:
            LogCompacted: the entry is no longer in the log.
        """
        return self._storage.term(Index(index))

    def recent_sequence(self, index: int) -> int:
        """Return the GTID sequence number of the last complete group up to `index`, or 0 if not cached."""
        return self._storage.recent_key(index)

    def find_sequence(self, sequence: int) -> Index | None:
        """Return the index of the entry, committed or not, that ends the group with this GTID sequence."""
        return self._storage.find_key(sequence)


class ReceivedLog(CommittedLog):
    """This view treats every entry as committed, so its end may be replaced by another leader's entries."""

    @property
    def changes(self) -> Changes:
        """Return the notifier that fires for new entries, before the leader is told of them."""
        return self._driver.receipts

    @property
    def commit_index(self) -> Index:
        """Return the index of the last entry that can be read."""
        return self._storage.last_index
