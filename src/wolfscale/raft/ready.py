"""The Raft core gives its owner work as a `Ready`, and reports its state as a `RaftStatus`."""

from dataclasses import dataclass

import msgspec

from wolfscale.raft.messages import Message
from wolfscale.raft.types import Entry, HardState, Index, LogBase, Membership, NodeId, Role, Term


class Ready(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A Ready is a batch of work from the Raft core, which the owner performs in this order.

    1. Make `base` and `entries` visible to the core's `LogReader`, before any other call of the core.
    2. Send `messages`, and notify the tasks that wait for `role_changed`, `commit_index` and `reads`.
    3. Make `hard_state`, `base` and `entries` durable, in that order and after those of earlier Readys.
       Several Readys may be made durable by one write.
    4. Call `Raft.persisted(number)`, then send `messages_after_persist`.
    """

    number: int
    """Readys are numbered consecutively."""
    hard_state: HardState | None
    """The owner must store this term and vote; the field is None if they are unchanged."""
    base: LogBase | None
    """If a base is given, the owner must drop the whole log and restart it after that base."""
    entries: tuple[Entry, ...]
    """The owner appends these consecutive entries, replacing any entries from the first one's index on."""
    messages: tuple[tuple[NodeId, Message], ...]
    """The owner sends these messages at once; they include a leader's Appends (thesis 10.2.1)."""
    messages_after_persist: tuple[tuple[NodeId, Message], ...]
    """The owner sends these messages only when this Ready and all earlier Readys are durable."""
    commit_index: Index | None
    """The commit index is given if it has advanced; it may be ahead of this member's durable log."""
    reads: tuple[tuple[bytes, Index], ...]
    """Each confirmed read may be served from the state at its index or later."""
    role_changed: bool
    """This flag is set if the role, term, leader or membership changed since the previous Ready."""

    @property
    def needs_persist(self) -> bool:
        """Return whether the Ready has anything to write to disk."""
        return bool(self.entries) or self.hard_state is not None or self.base is not None


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerStatus:
    """The leader reports this replication status for each other member."""

    id: NodeId
    match_index: Index
    """The follower's log is known to be durable up to this index."""
    next_index: Index
    """The leader sends the entry at this index next."""
    state: str
    """The replication mode is `probe`, `replicate` or `install`."""
    active: bool
    """A follower is active if the leader has heard from it within the election timeout."""
    inflight_bytes: int
    """The leader has sent this many bytes that the follower has not acknowledged yet."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftStatus:
    """A status is a snapshot of a Raft member's state, for operators and metrics."""

    id: NodeId
    role: Role
    term: Term
    leader: NodeId | None
    commit_index: Index
    last_index: Index
    persisted_index: Index
    base_index: Index
    membership: Membership
    transfer_to: NodeId | None
    """The leader is transferring leadership to this member; the field is None outside a transfer."""
    ignored_messages: int
    """The member has dropped this many invalid messages since it started."""
    peers: tuple[PeerStatus, ...]
    """A leader lists every other member here; a non-leader lists none."""
