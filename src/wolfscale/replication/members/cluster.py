"""Replication sees the cluster through this narrow interface, which the composition root implements."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.members.last_resorts import LastResorts, merged
from wolfscale.replication.members.notice import MemberFacts, MemberNotice


@dataclass(frozen=True, slots=True, kw_only=True)
class Peer:
    """A peer is a member whose status (its notice) was received recently.

    Attributes:
        id: the member's id.
        name: the member's configured name.
        address: "host:port" of the member's peer port.
        votes: whether the member is a voter and not a witness.
        notice: the status that the member reports for its database.
    """

    id: str
    name: str
    address: str
    votes: bool
    notice: MemberFacts


class Cluster(Protocol):
    """The database's lifecycle uses its Raft node and the other members through this interface."""

    @property
    def changes(self) -> Changes:
        """Return the notifier for changes of role, term, commit index, membership or a member's status."""

    @property
    def log(self) -> ReplicatedLog:
        """Return the replicated log."""

    @property
    def name(self) -> str:
        """Return this member's name."""

    @property
    def number(self) -> int:
        """Return this member's number, or 0 until it is in the membership."""

    @property
    def is_leader(self) -> bool:
        """Return whether this node is the leader of the current term."""

    @property
    def is_voter(self) -> bool:
        """Return whether this node is a voter."""

    @property
    def term(self) -> int:
        """Return the node's current Raft term."""

    @property
    def term_start_committed(self) -> bool:
        """Return whether this leader's first entry of the current term is committed."""

    @property
    def is_transferring(self) -> bool:
        """Return whether this leader is transferring leadership, and so accepts no proposals."""

    @property
    def own(self) -> Peer:
        """Return this member as its peers see it, with the status that it last published."""

    @property
    def wants_vote(self) -> bool:
        """Return whether this member is meant to be a voter."""

    @property
    def votes_elsewhere(self) -> int:
        """Return the number of other voters in the membership, connected or not."""

    @property
    def members_elsewhere(self) -> int:
        """Return the number of other members, with learners and witnesses, connected or not."""

    def names_with_data(self) -> Sequence[str]:
        """Return the names of all members but witnesses, connected or not."""

    def peers(self) -> Sequence[Peer]:
        """Return the other members whose status was received recently."""

    def transfer_leadership(self, to: str | None, reason: str) -> None:
        """Ask Raft to transfer leadership to a member, or with None to the most up-to-date voter.

        `wolfscale history` shows the reason after the words "db1 transferred leadership:".
        """

    def campaign_late(self, late: bool) -> None:
        """Set whether this member lets the others campaign first in an election."""

    @property
    def last_index(self) -> int:
        """Return the index of the log's last entry, committed or not."""

    @property
    def hurries(self) -> Changes:
        """Return the notifier that fires when a read on a follower waits for commits to be announced."""

    def announce_commits(self, limit: int | None) -> None:
        """Tell the followers of no commit after a log index while this member leads; None lifts that."""

    def publish(self, notice: MemberNotice) -> None:
        """Send the status of this member's database to the peers."""

    async def open_clone(self, donor: Peer, request: bytes) -> trio.abc.Stream:
        """Send a donor an encoded `clone_frames.Request`, and return the clone's stream.

        Raises:
            CloneFailed: the donor's node is not running.
            WolfScaleError: the donor cannot be reached at the moment.
        """

    async def open_comparison(self, peer: Peer, header: bytes) -> trio.abc.Stream:
        """Open a stream on which a peer reads its MariaDB for this member."""

    async def has_whole_log(self) -> bool:
        """Wait until this node has reached the leader's commit index; return False if no leader responds."""

    async def report_ready(self) -> None:
        """Report to the leader that this learner's data is complete, so that it becomes a voter."""


def primary_of(cluster: Cluster) -> Peer | None:
    """Return the peer that takes writes in this node's current term, or None."""
    writable = (peer for peer in cluster.peers() if peer.notice.writable)
    return next((peer for peer in writable if peer.notice.term == cluster.term), None)


def all_accept_compressed(cluster: Cluster) -> bool:
    """Return whether every member accepts compressed fragments; an unresponsive one may return with any
    release.
    """
    peers = cluster.peers()
    return len(peers) == cluster.members_elsewhere and all(
        member.notice.accepts_compressed for member in (cluster.own, *peers)
    )


def last_resorts_of(cluster: Cluster) -> LastResorts:
    """Return what this member and its peers have published about last resorts."""
    return merged(member.notice.last_resorts for member in (cluster.own, *cluster.peers()))
