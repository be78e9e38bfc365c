"""This module defines Raft's value types: terms, entries, members and persistent state."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, IntEnum
from typing import NewType

import msgspec

Term = NewType("Term", int)
"""A Raft term is 0 before the first election and grows by one with each candidacy."""

Index = NewType("Index", int)
"""An index is a position in the log; the cluster's first entry has index 1."""

NodeId = NewType("NodeId", str)
"""A node id is generated once, at a member's first start, and is never reused."""


class EntryKind(IntEnum):
    """An entry's kind says how to interpret its data; the numbers are used on disk and on the wire."""

    NOOP = 0
    """A new leader appends this entry so that it can commit earlier terms' entries (thesis 3.6.2).

    Its data is the term's token (`history.py`), which is empty if a leader of an older release wrote it.
    """
    MEMBERSHIP = 1
    """The entry holds a whole `Membership`, which is in force as soon as it is appended (thesis 4.1)."""
    EVENTS = 2
    """The entry holds the owner's data, which Raft does not interpret."""


class Suffrage(IntEnum):
    """A member's suffrage says whether it votes and leads; the numbers are used on disk and on the wire."""

    VOTER = 0
    """A voter votes in elections, counts towards commits and may lead."""
    LEARNER = 1
    """A learner receives the log but does not vote (thesis 4.2.1)."""
    WITNESS = 2
    """A witness votes and stores the log; if elected, it transfers leadership to a voter at once."""


class Role(Enum):
    """A Raft member is in exactly one of these roles at a time."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class LeaderLoss(Enum):
    """A member gives its leader up, and so can take part in an election, for one of these reasons."""

    TRANSFER = "transfer"
    DISCONNECTION = "disconnection"
    TIMEOUT = "timeout"


class Entry(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A Raft log entry holds data, together with its index, term and kind."""

    index: Index
    term: Term
    kind: EntryKind
    data: bytes


def data_bytes(entries: Iterable[Entry]) -> int:
    """Return the total size of the entries' data in bytes."""
    size = 0
    for entry in entries:  # faster than `sum` for the one or two entries of a typical commit
        size += len(entry.data)
    return size


@dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    """A membership describes each node of the cluster with this record."""

    id: NodeId
    name: str
    """The operator chooses the node's name; a replacement node keeps the name but gets a new id."""
    address: str
    """Peers connect to the member at this `host:port`."""
    number: int
    """The cluster gives each member a number, from 1 up, and never reuses it."""
    suffrage: Suffrage

    @property
    def votes(self) -> bool:
        """Return whether the member counts in elections and commits, as voters and witnesses do."""
        return self.suffrage is not Suffrage.LEARNER


@dataclass(frozen=True, slots=True, kw_only=True)
class Membership:
    """A membership is an immutable list of the cluster's members."""

    members: tuple[Member, ...] = ()
    next_number: int = 1
    """The next member to join gets this number."""

    def get(self, id: NodeId) -> Member | None:
        """Return the member with the given id, or None."""
        for member in self.members:
            if member.id == id:
                return member
        return None

    def by_name(self, name: str) -> Member | None:
        """Return the member with the given name, or None."""
        return next((member for member in self.members if member.name == name), None)

    def voters(self) -> tuple[Member, ...]:
        """Return the members whose votes and acknowledgements count: voters and witnesses."""
        return tuple(member for member in self.members if member.votes)

    def with_member(self, member: Member) -> Membership:
        """Return a membership in which `member` is added, or replaces the member with the same id."""
        if self.get(member.id) is None:
            members = (*self.members, member)
        else:
            members = tuple(member if other.id == member.id else other for other in self.members)
        return Membership(members=members, next_number=max(self.next_number, member.number + 1))

    def without(self, id: NodeId) -> Membership:
        """Return a membership without the given member, whose number is not reused."""
        return Membership(
            members=tuple(member for member in self.members if member.id != id), next_number=self.next_number
        )


class HardState(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A member must have its term and vote on disk before it responds to a peer (thesis 3.8)."""

    term: Term = Term(0)
    vote: NodeId | None = None


class LogBase(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A log's base records the last compacted entry and the membership in force at that entry."""

    index: Index = Index(0)
    term: Term = Term(0)
    membership: Membership = Membership()


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftConfig:
    """A Raft member starts with this identity and these timeouts and limits."""

    id: NodeId
    election_ticks: int
    """The first voter campaigns after this many ticks without a leader, the others a few ticks later."""
    heartbeat_ticks: int
    """The leader sends a heartbeat once in this many ticks."""
    max_append_bytes: int = 1 << 20
    """One Append carries at most this many bytes of entry data; a larger entry is sent alone."""
    max_inflight_bytes: int = 8 << 20
    """The leader stops sending to a follower while this many bytes are unacknowledged."""
    max_inflight_messages: int = 64
    """The leader stops sending to a follower while this many Appends are unacknowledged."""
    reports_commits: bool = True
    """If True, a new commit index alone produces a Ready; otherwise the owner reads `Raft.commit_index`."""

    def __post_init__(self) -> None:
        if not 1 <= self.heartbeat_ticks < self.election_ticks:
            raise ValueError(
                f"heartbeat_ticks {self.heartbeat_ticks} must be at least 1 and less than election_ticks "
                f"{self.election_ticks}"
            )
        if min(self.max_append_bytes, self.max_inflight_bytes, self.max_inflight_messages) < 1:
            raise ValueError(
                "max_append_bytes, max_inflight_bytes and max_inflight_messages must be positive"
            )
