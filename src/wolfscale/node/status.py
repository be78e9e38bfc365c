"""A node reports its status as immutable values, for operators and metrics."""

from collections.abc import Mapping
from dataclasses import dataclass

import trio

from wolfscale.host.clock import boot_seconds
from wolfscale.node.driver import Driver
from wolfscale.node.membership.keeper import MembershipKeeper
from wolfscale.node.peers.acceptor import Acceptor, AcceptorStatus
from wolfscale.node.peers.links import Links, LinkStatus
from wolfscale.raft.types import Index, Member, NodeId, Role, Suffrage, Term


@dataclass(frozen=True, slots=True, kw_only=True)
class Notice:
    """A notice is the status that a member publishes about itself to all its peers.

    Attributes:
        data: the notice's bytes, which only the application interprets.
        received_at: trio's time when the notice was last received or, for this node's own, published.
    """

    data: bytes
    received_at: float


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberStatus:
    """A member status describes one member of the cluster as this node sees it.

    Attributes:
        connected: True if a stream to or from the member is open, and for this node itself.
        unreachable: the reason why this node has no lasting stream to the member, or None if it has one.
        active: True if the leader has heard from the member within the election timeout; None unless this
            node leads.
        match_index: the last index known to be durable on the member; None unless this node leads.
        notice_age: the seconds since the member's last notice arrived, or None if none has arrived.
    """

    id: NodeId
    name: str
    address: str
    number: int
    suffrage: Suffrage
    connected: bool
    unreachable: str | None
    active: bool | None
    match_index: Index | None
    notice_age: float | None


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeStatus:
    """A node status is a snapshot of this node's Raft state, log and links.

    Attributes:
        number: the node's member number, or 0 before it becomes a member.
        joining: the progress of the node's join, or None once it is a member.
        removed: True if the cluster has permanently removed this identity.
        leader: the leader's id, or None while the leader is unknown.
        first_index: the index of the oldest entry that is still in the log.
        commit_index: the last index that is committed, and durable on this node.
        unpersisted_bytes: the size of the entries that are waiting for the disk.
        writing_for: the seconds for which the current write has been running.
        persists: the number of log writes since the node started.
        persisted_readys: the number of Readys that those writes made durable.
        dropped_ticks: the number of ticks lost because the process was stopped or starved.
        disk_problem: the reason why the log cannot be written now (the disk is full or hangs), or None.
        has_lease: True if the node holds a read lease.
    """

    id: NodeId
    name: str
    address: str
    number: int
    joining: str | None
    removed: bool
    role: Role
    term: Term
    leader: NodeId | None
    leader_name: str | None
    first_index: Index
    last_index: Index
    persisted_index: Index
    commit_index: Index
    unpersisted_bytes: int
    writing_for: float
    persists: int
    persisted_readys: int
    dropped_ticks: int
    disk_problem: str | None
    members: tuple[MemberStatus, ...]
    links: tuple[LinkStatus, ...]
    acceptor: AcceptorStatus
    has_lease: bool = False


def build_status(
    *,
    driver: Driver,
    keeper: MembershipKeeper,
    links: Links,
    acceptor: Acceptor,
    notices: Mapping[NodeId, Notice],
) -> NodeStatus:
    """Build a node's status from the state of its components."""
    raft = driver.raft.status()
    progress = {peer.id: peer for peer in raft.peers}
    linked = {link.peer: link for link in links.status()}
    leads = raft.role is Role.LEADER
    now = trio.current_time()

    def describe(member: Member) -> MemberStatus:
        own = member.id == raft.id
        peer = progress.get(member.id)
        notice = notices.get(member.id)
        link = linked.get(member.id)
        return MemberStatus(
            id=member.id,
            name=member.name,
            address=member.address,
            number=member.number,
            suffrage=member.suffrage,
            connected=own or links.connected(member.id),
            unreachable=link.error if link else None,
            active=(True if own else peer is not None and peer.active) if leads else None,
            match_index=(raft.persisted_index if own else peer.match_index if peer else Index(0))
            if leads
            else None,
            notice_age=now - notice.received_at if notice else None,
        )

    identity = keeper.identity
    leader = raft.membership.get(raft.leader) if raft.leader is not None else None
    return NodeStatus(
        id=identity.id,
        name=identity.name,
        address=keeper.address,
        number=identity.number,
        joining=keeper.joining,
        removed=keeper.removed,
        role=raft.role,
        term=raft.term,
        leader=raft.leader,
        leader_name=leader.name if leader else None,
        first_index=Index(raft.base_index + 1),
        last_index=raft.last_index,
        persisted_index=raft.persisted_index,
        commit_index=driver.commit_index,
        unpersisted_bytes=driver.unpersisted_bytes,
        writing_for=driver.writer.writing_for,
        persists=driver.writer.persists,
        persisted_readys=driver.writer.persisted_readys,
        dropped_ticks=driver.dropped_ticks,
        disk_problem=driver.writer.problem,
        members=tuple(map(describe, raft.membership.members)),
        links=tuple(linked.values()),
        has_lease=boot_seconds() < driver.raft.lease.until,
        acceptor=acceptor.status(),
    )
