"""Any node accepts a request to remove a member, and the leader's node checks and executes the removal."""

import msgspec

from wolfscale.api.removal import MemberRemoved, RemovalFailed
from wolfscale.api.switching import SwitchOverFailed
from wolfscale.cluster.leadership.leader_change import asking_leader, missing_for_majority, named_member
from wolfscale.cluster.leadership.switch_over import SwitchOvers
from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.node.declared_rpcs import RpcService, rpc
from wolfscale.node.node import Node
from wolfscale.node.peers.leader_calls import AtTermEnd
from wolfscale.raft.types import Member

log = logs.logger("wolfscale.app.removal")

REQUEST_REMOVAL = "member.request_removal"
LEADER_SECONDS = 45.0
"""The removal RPC times out after this long, which is more than a membership change may take."""
_LEADS = "leads"


class RemovedFromCluster(WolfScaleError):
    """This node has stopped because it is no longer a member of the cluster."""


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """The leader responds to a removal with the removed and remaining members, or an HTTP error."""

    removed: str = ""
    members: tuple[str, ...] = ()
    voters: int = 0
    word: str = ""
    status: int = 0
    message: str = ""


class Removals(RpcService):
    """This class is both client and server of the RPC that removes a member.

    Args:
        node: the Raft node, which calls the leader's node.
        switch_overs: the object that transfers leadership when the leader itself is to be removed.
    """

    def __init__(self, node: Node, switch_overs: SwitchOvers) -> None:
        super().__init__(node)
        self._switch_overs = switch_overs

    # On any node

    async def remove(self, member: str) -> MemberRemoved:
        """Remove a member from the cluster permanently; see `MemberRemover`."""
        outcome = await self._ask_leader(member)
        if outcome.word == _LEADS:
            try:
                await self._switch_overs.switch_over(None)
            except SwitchOverFailed as error:
                raise RemovalFailed(error.word, error.status, f"{outcome.message}: {error}") from error
            outcome = await self._ask_leader(member)
        if outcome.word:
            raise RemovalFailed(outcome.word, outcome.status, outcome.message)
        return MemberRemoved(removed=outcome.removed, members=outcome.members, voters=outcome.voters)

    @rpc(REQUEST_REMOVAL, LEADER_SECONDS)
    async def _request(self, *, member: str) -> Outcome:
        """Remove a member as `remove` does, for a program that is not a node."""
        try:
            done = await self.remove(member)
        except RemovalFailed as error:
            return Outcome(word=error.word, status=error.status, message=str(error))
        return Outcome(removed=done.removed, members=done.members, voters=done.voters)

    async def _ask_leader(self, member: str) -> Outcome:
        uncertain = f"whether {member} was removed is unknown: try again"
        async with asking_leader(self._node, RemovalFailed, uncertain):
            return await self._remove_as_leader(member=member)

    # On the leader's node

    @rpc("member.remove", LEADER_SECONDS, AtTermEnd.WAIT)
    async def _remove_as_leader(self, *, member: str) -> Outcome:
        try:
            return await self._remove(member)
        except RemovalFailed as error:
            return Outcome(word=error.word, status=error.status, message=str(error))

    async def _remove(self, wanted: str) -> Outcome:
        node = self._node
        member = named_member(node, wanted, RemovalFailed)
        self._check_majority_without(member)
        if member.id == node.id:
            raise RemovalFailed(
                _LEADS,
                409,
                f"{member.name} is the leader, and cannot transfer its leadership to another member",
            )
        try:
            await node.remove_member(member.id)
        except WolfScaleError as error:
            raise RemovalFailed(
                "not_removed", 503, f"{member.name} could not be removed: {error}; see `wolfscale status`"
            ) from error
        log.info("removed a member", member=member.id, name=member.name)
        left = node.membership
        return Outcome(
            removed=member.name,
            members=tuple(sorted(member.name for member in left.members)),
            voters=len(left.voters()),
        )

    def _check_majority_without(self, member: Member) -> None:
        """Refuse a removal unless the remaining voters can commit, both now and afterwards."""
        voters = [other for other in self._node.membership.voters() if other.id != member.id]
        if not voters:
            raise RemovalFailed(
                "last_voter",
                409,
                f"{member.name} is the only voter, so it cannot be removed. To give up the cluster, stop "
                "that node for good",
            )
        if down := missing_for_majority(self._node, voters):
            raise RemovalFailed(
                "no_majority",
                409,
                f"without {member.name} the cluster could not accept writes, because {down} cannot be "
                "reached: start it, or remove it first",
            )
