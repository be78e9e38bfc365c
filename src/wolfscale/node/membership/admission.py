"""The cluster admits joining nodes, assigns their numbers and promotes them to voters.

Membership changes run one at a time (thesis 4.1), so concurrent requests wait.
"""

import secrets
from collections.abc import Awaitable, Callable
from dataclasses import replace
from enum import Enum

import msgspec
import trio

from wolfscale.common import logs
from wolfscale.common.ids import NODE_NUMBERS
from wolfscale.node.driver import Driver
from wolfscale.node.errors import JoinRefused
from wolfscale.node.peers.old_members import TOO_OLD
from wolfscale.raft.errors import NotLeader
from wolfscale.raft.types import Index, Member, Membership, NodeId, Suffrage

log = logs.logger("wolfscale.node.admission")

JOIN, PROMOTE, REMOVE = "node.join", "node.promote", "node.remove"
TAKEN_OVER = (
    "has begun a new cluster with `wolfscale take-over`, which the members that were left out cannot join: "
    "keep clients away from them, and see docs/troubleshooting.md"
)
CHANGE_TIMEOUT = 30.0
"""A membership change times out after this many seconds, and its requester has to retry."""

CAUGHT_UP_POLL = 0.01
"""The leader polls the progress of a learner that requests promotion this often, in seconds."""


class Standing(Enum):
    """A node gives one of these responses to a join request or a status query."""

    EMPTY = "empty"
    """The responding node belongs to no cluster."""
    REDIRECT = "redirect"
    """The responding node is not the leader, so the requester must ask the leader."""
    LEADERLESS = "leaderless"
    """The responding node belongs to a cluster that currently has no leader."""
    MEMBER = "member"
    """The requester is a member of the cluster."""
    NAME_TAKEN = "name taken"
    """A live member already has the requester's name."""
    REMOVED = "removed"
    """The requester was a member, but has been removed."""
    ALIVE = "alive"
    """The responding node belongs to a running cluster and does not know the requester, or refuses it."""


class JoinRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A node asks to become a member or, with `question` set, only queries the receiver's status."""

    id: str
    name: str
    address: str
    number: int
    question: bool = False
    takeover_term: int = 0
    """The requester's log has its latest takeover in this term; 0 if it has none."""


class JoinResponse(msgspec.Struct, frozen=True, kw_only=True):
    """A join response gives the requester's standing and identifies the responding node."""

    standing: Standing
    id: str
    name: str
    address: str
    leader_address: str | None = None
    bootstrapping: bool = False
    reason: str = ""
    known_at: str = ""
    """The responding node knows the requesting member under this address."""
    process: str = ""
    """This token distinguishes two processes with one identity."""
    takeover_term: int = 0
    """The responding node's log has its latest takeover in this term; 0 if it has none."""


class PromoteRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A learner that has its data asks to become a voter or witness, or a voter to become a learner."""

    id: str
    suffrage: int


class RemoveRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A node asks the leader to remove the member with this id."""

    id: str


class Admission:
    """This class handles the RPCs that join, promote and remove members.

    Args:
        driver: the node's Raft driver.
        id: this node's id.
        name: this node's name.
        connected: a function that returns whether a member's process is connected to this node.
        is_too_old: a function that returns whether a node has just shown a release that is too old. A
            request does not show it, so such a node becomes a learner first, which gets no entries.
    """

    def __init__(
        self,
        *,
        driver: Driver,
        id: NodeId,
        name: str,
        connected: Callable[[NodeId], bool],
        is_too_old: Callable[[str], bool],
    ) -> None:
        self._driver = driver
        self._id = id
        self._name = name
        self._connected = connected
        self._is_too_old = is_too_old
        self._changing = trio.Lock()
        self.bootstrapping = False
        """This flag is set while the node bootstraps, and warns other nodes that try to bootstrap."""
        self.address = ""
        """Peers reach this node at this address, which is set before the first request."""
        self.process = secrets.token_hex(8)
        """This random token identifies the process, even among copies of the same node."""

    def handlers(self) -> dict[str, Callable[[bytes], Awaitable[bytes]]]:
        """Return the handlers of the membership RPCs, by name."""
        return {JOIN: self._on_join, PROMOTE: self._on_promote, REMOVE: self._on_remove}

    async def change(self, build: Callable[[Membership], Membership]) -> Index:
        """Change the membership and wait until the change is committed.

        Args:
            build: a function from the current membership to the new one; an equal result means no change.

        Raises:
            NotLeader: this node is not, or no longer, the leader.
            MembershipRefused: the change is not allowed.
            ProposalDropped: leadership was lost meanwhile, and the membership is unchanged.
            ProposalUncertain: leadership was lost meanwhile, and the membership may have changed.
            JoinRefused: the change was not committed in time.
        """
        try:
            with trio.fail_after(CHANGE_TIMEOUT):
                async with self._changing:
                    return await self._change(build)
        except trio.TooSlowError:
            raise JoinRefused(
                f"the change of the membership was not committed within {CHANGE_TIMEOUT:g} s: check that a "
                "majority of the voters is running"
            ) from None

    async def _change(self, build: Callable[[Membership], Membership]) -> Index:
        driver = self._driver
        raft = driver.raft
        await driver.changes.wait_until(
            lambda: (
                not raft.is_leader
                or not driver.running
                or (raft.term_start_committed and raft.membership_index <= driver.commit_index)
            )
        )
        driver.check_running()
        if not raft.is_leader:
            raise NotLeader(raft.leader)
        membership = build(raft.membership)
        if membership == raft.membership:
            return raft.membership_index
        term = raft.term
        index = driver.change_membership(membership)
        await driver.wait_committed(index, term)
        return index

    def _response(self, standing: Standing, reason: str = "", *, known_at: str = "") -> bytes:
        driver = self._driver
        leader = driver.raft.membership.get(driver.raft.leader) if driver.raft.leader else None
        return msgspec.msgpack.encode(
            JoinResponse(
                standing=standing,
                id=self._id,
                name=self._name,
                address=self.address,
                leader_address=leader.address if leader else None,
                bootstrapping=self.bootstrapping,
                reason=reason,
                known_at=known_at,
                process=self.process,
                takeover_term=driver.guard.history.takeover_term,
            )
        )

    def _unknown(self, request: JoinRequest) -> bytes:
        """Build the response to a non-member, which may have been removed or belong to another cluster."""
        if not request.number:
            return self._response(Standing.ALIVE)
        if request.takeover_term < self._driver.guard.history.takeover_term:
            return self._response(Standing.ALIVE, f"{self._name} at {self.address} {TAKEN_OVER}")
        if was_given(self._driver.raft.membership, request.number):
            return self._response(Standing.REMOVED, f"{request.id} was removed from the cluster")
        return self._response(
            Standing.ALIVE,
            f"{self._name} at {self.address} belongs to another cluster: it has never had {request.id}",
        )

    async def _on_join(self, payload: bytes) -> bytes:
        request = _decode(payload, JoinRequest)
        raft = self._driver.raft
        if not raft.membership.members:
            return self._response(Standing.EMPTY)
        if request.question:
            asker = raft.membership.get(NodeId(request.id))
            if asker is not None:
                return self._response(Standing.MEMBER, known_at=asker.address)
            # Only the leader knows for sure; a follower may lack the entry that admitted the requester.
            return self._unknown(request) if raft.is_leader else self._response(Standing.ALIVE)
        if self._is_too_old(request.id):
            return self._response(Standing.ALIVE, TOO_OLD)
        if not raft.is_leader:
            return self._response(Standing.LEADERLESS if raft.leader is None else Standing.REDIRECT)
        try:
            return await self.admit(request)
        except NotLeader:
            return self._response(Standing.LEADERLESS if raft.leader is None else Standing.REDIRECT)

    async def admit(self, request: JoinRequest) -> bytes:
        """Admit a node or update its address, and return the encoded response; only a leader can do so."""
        id = NodeId(request.id)
        raft = self._driver.raft
        known = raft.membership.get(id)
        if known is None and request.number:
            return self._unknown(request)
        if known is None:
            namesake = raft.membership.by_name(request.name)
            if namesake is not None:
                if namesake.id == raft.id or self._connected(namesake.id):
                    return self._response(
                        Standing.NAME_TAKEN,
                        f"a running member has that name: {namesake.name} at {namesake.address}; give this "
                        "node another id in its configuration, or stop that one",
                    )
                log.info(
                    "a new member replaces an unreachable member of the same name",
                    member=id,
                    gone=namesake.id,
                )
                await self.change(lambda membership: membership.without(namesake.id))
        await self.change(lambda membership: _with_joiner(membership, request))
        return self._response(Standing.MEMBER)

    async def _on_promote(self, payload: bytes) -> bytes:
        request = _decode(payload, PromoteRequest)
        id = NodeId(request.id)
        suffrage = Suffrage(request.suffrage)
        await self._caught_up(id)
        await self.change(lambda membership: _with_suffrage(membership, id, suffrage))
        return b""

    async def _caught_up(self, id: NodeId) -> None:
        """Wait until a learner has all entries committed so far, so that its vote stalls no commit."""
        driver = self._driver
        raft = driver.raft
        goal = raft.commit_index

        def holds() -> bool:
            return any(peer.id == id and peer.match_index >= goal for peer in raft.status().peers)

        with trio.move_on_after(CHANGE_TIMEOUT):
            while raft.is_leader and raft.membership.get(id) is not None and id != raft.id:
                if holds():
                    return
                await trio.sleep(CAUGHT_UP_POLL)
            return
        raise JoinRefused(f"{id} does not keep up with the log; it may ask again")

    async def _on_remove(self, payload: bytes) -> bytes:
        request = _decode(payload, RemoveRequest)
        await self.change(lambda membership: membership.without(NodeId(request.id)))
        return b""


def _decode[RequestT: (JoinRequest, PromoteRequest, RemoveRequest)](
    payload: bytes, type: type[RequestT]
) -> RequestT:
    try:
        return msgspec.msgpack.decode(payload, type=type)
    except msgspec.MsgspecError as error:
        raise JoinRefused(f"the request is invalid: {error}") from error


def _with_joiner(membership: Membership, request: JoinRequest) -> Membership:
    known = membership.get(NodeId(request.id))
    if known is not None:
        return membership.with_member(replace(known, address=request.address))
    return membership.with_member(
        Member(
            id=NodeId(request.id),
            name=request.name,
            address=request.address,
            number=next_number(membership),
            suffrage=Suffrage.LEARNER,
        )
    )


def was_given(membership: Membership, number: int) -> bool:
    """Return whether this cluster can have assigned `number` to a node that is no longer a member.

    No number is assigned twice, so a number that is in use or not yet assigned comes from another cluster.
    For example, a node that bootstrapped without knowing of the running cluster must not report to that
    cluster's members that they were removed.
    """
    return number < membership.next_number and all(member.number != number for member in membership.members)


def next_number(membership: Membership) -> int:
    """Return the next unused member number whose low ten bits, which ids hold, no current member has.

    Raises:
        JoinRefused: the members already use all 1024 values of the ten bits.
    """
    taken = {member.number % NODE_NUMBERS for member in membership.members}
    if len(taken) == NODE_NUMBERS:
        raise JoinRefused(f"the cluster has {NODE_NUMBERS} members, which is the most that it can tell apart")
    number = membership.next_number
    while number % NODE_NUMBERS in taken:
        number += 1
    return number


def _with_suffrage(membership: Membership, id: NodeId, suffrage: Suffrage) -> Membership:
    member = membership.get(id)
    if member is None:
        raise JoinRefused(f"{id} is not a member of the cluster")
    return membership.with_member(replace(member, suffrage=suffrage))
