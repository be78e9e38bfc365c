"""These protocols define what replication needs from the node's replicated log."""

from collections.abc import Sequence
from typing import Protocol

from wolfscale.common.tasks.changes import Changes

EVENTS = 2
"""Log entries of this kind carry event groups; all other kinds are internal to Raft."""


class LogEntry(Protocol):
    """A log entry has an index, a term, a kind and its data."""

    @property
    def index(self) -> int:
        """Return the entry's log index, counted from 1."""

    @property
    def term(self) -> int:
        """Return the Raft term in which the entry was proposed."""

    @property
    def kind(self) -> int:
        """Return the entry's kind: `EVENTS`, or a kind that is internal to Raft."""

    @property
    def data(self) -> bytes:
        """Return the entry's data; for `EVENTS` this is an encoded fragment (see `fragments`)."""


class ReplicatedLog(Protocol):
    """Replication reads and appends to this node's Raft log through this protocol, from one event loop."""

    @property
    def changes(self) -> Changes:
        """Return the notifier that fires when the commit index has advanced."""

    @property
    def first_index(self) -> int:
        """Return the index of the oldest entry that the log still holds."""

    @property
    def commit_index(self) -> int:
        """Return the index up to which all entries are committed and durable on this node."""

    @property
    def unpersisted_bytes(self) -> int:
        """Return the size in bytes of the entries that are not yet durable on this node's disk."""

    def propose(self, datas: Sequence[bytes], *, term: int) -> int:
        """Append `EVENTS` entries in order at consecutive indexes, and return the last entry's index.

        Raises:
            WolfScaleError: this node does not (or no longer) lead `term`; nothing was appended.
        """

    def read(self, first: int, last: int, max_bytes: int) -> Sequence[LogEntry]:
        """Return the committed entries from `first` to `last` that fit into `max_bytes`, at least one."""

    def term_at(self, index: int) -> int:
        """Return the term of the entry at an index, whether or not the entry is committed."""

    def recent_sequence(self, index: int) -> int:
        """Return the GTID sequence of the newest complete group up to an index.

        A result of 0 means that the caller must read entries to find the sequence.
        """

    def find_sequence(self, sequence: int) -> int | None:
        """Return the index of the last fragment of the group with a GTID sequence, if it is complete.

        The entry at that index may not be committed yet.
        """
