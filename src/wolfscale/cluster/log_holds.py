"""These pure functions decide which entries a node keeps for each member, whatever its limits say.

A server applies its own node's log. So once a majority has an entry in its data, a member that is slow or
broken needs that entry only in its own log.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from wolfscale.raft.types import Suffrage
from wolfscale.replication.members.candidates import best_donor
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import Soundness
from wolfscale.replication.members.steps import SERVING, DatabaseState

_BEING_REPLACED = frozenset({DatabaseState.CLONE_NEEDED, DatabaseState.CLONING})


class Hold(NamedTuple):
    """The log must keep the entries from `first_index` on, for the sake of the member with this id.

    A server finds its position by the entry of its last checkpointed group, so that entry is among them.
    """

    member: str
    first_index: int


class Limits(NamedTuple):
    """Each limit asks for the log to be purged up to an index, which is 0 if the log is within it."""

    age: int = 0
    size: int = 0
    free_space: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Holds:
    """The limits give way to these holds.

    Attributes:
        own: what this node's server needs; every limit gives way.
        majority: what a majority lacks in its data. Size and free space give way, since they may reach
            entries that are seconds old.
        peers: what spares a live peer a clone, or lets a clone catch up; age and size give way.
    """

    own: Sequence[Hold]
    majority: Sequence[Hold]
    peers: Sequence[Hold]

    def last_to_purge(self, limits: Limits) -> int:
        """Return the index up to which the log may be purged."""
        return max(
            0,
            *(
                min([last, *(hold.first_index - 1 for hold in holds)])
                for last, holds in self._by_limit(limits)
            ),
        )

    def holders(self, limits: Limits, overdue: int) -> set[str]:
        """Return the ids of the members that keep the limits from purging the log up to `overdue`."""
        purged = self.last_to_purge(limits)
        return {
            hold.member
            for last, holds in self._by_limit(limits)
            for hold in holds
            if max(purged + 1, hold.first_index) <= min(last, overdue)
        }

    def _by_limit(self, limits: Limits) -> Iterable[tuple[int, Sequence[Hold]]]:
        yield limits.age, [*self.own, *self.peers]
        yield limits.size, [*self.own, *self.majority, *self.peers]
        yield limits.free_space, [*self.own, *self.majority]


def holds_of(
    own: Peer,
    peers: Sequence[Peer],
    members: Mapping[str, Suffrage],
    index_of: Callable[[int], int | None],
    *,
    accepts_clone: bool,
) -> Holds:
    """Return the holds on a member's log. An unresponsive member is cloned if it misses entries.

    Args:
        own: this member.
        peers: the live peers.
        members: the suffrage of all members, by id.
        index_of: returns the index of a GTID sequence number, if this member's log has it.
        accepts_clone: whether this member's server can do without the entries that it has not applied.
    """
    servers = [each for each in (own, *peers) if members.get(each.id) is not Suffrage.WITNESS]
    voters = [id for id, suffrage in members.items() if suffrage is Suffrage.VOTER]
    usable = {
        each.id: each.notice.settled_index for each in servers if each.notice.state not in _BEING_REPLACED
    }
    on_majority = _on_majority(voters, usable)
    majority = [Hold(id, max(usable.get(id, 0), on_majority)) for id in voters] or [Hold(own.id, 0)]

    def hold_of_peer(peer: Peer) -> Hold:
        # A peer that cannot write its log is no better than an unresponsive one.
        received = on_majority if peer.notice.host.log_problem else index_of(peer.notice.committed_sequence)
        return Hold(peer.id, max(peer.notice.settled_index, min(received or 0, on_majority)))

    for_peers = [hold_of_peer(each) for each in servers if each is not own]
    if (next_donor := best_donor(servers, own.notice.server_version)) is not None:
        for_peers.append(Hold(next_donor.id, next_donor.notice.settled_index))
    if members.get(own.id) is Suffrage.WITNESS:
        # A witness has no data that could stand in for the entries which it has acknowledged.
        return Holds(own=majority, majority=majority, peers=for_peers)
    here = own.notice.settled_index
    if accepts_clone:
        # Data without its log is no last resort, so a majority must have data that is beyond doubt.
        sound = {
            each.id: each.notice.settled_index
            for each in servers
            if each.notice.state in SERVING and each.notice.soundness is Soundness.SOUND
        }
        here = max(here, _on_majority(voters, sound))
    return Holds(own=[Hold(own.id, here)], majority=majority, peers=for_peers)


def _on_majority(voters: Sequence[str], settled: Mapping[str, int]) -> int:
    return sorted(settled.get(id, 0) for id in voters)[(len(voters) - 1) // 2] if voters else 0
