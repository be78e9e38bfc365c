"""Any node accepts a request for a switchover, and the leader's node checks and starts the switchover."""

from collections.abc import Sequence

import msgspec
import trio

from wolfscale import logs
from wolfscale.api.switching import NOT_SOUND, SwitchedOver, SwitchOverFailed
from wolfscale.app.node.cluster import NodeCluster
from wolfscale.app.node.leader_change import ask_leader, is_meant, named_member
from wolfscale.mariadb_versions import is_newer, series_name
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.raft.types import Member, NodeId, Suffrage
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import Soundness
from wolfscale.replication.members.ranking import successor
from wolfscale.replication.members.steps import DatabaseState

log = logs.logger("wolfscale.app.switch_over")

SWITCH_OVER = "leader.switch"
CATCH_UP_SECONDS = 5.0
"""The chosen member has this long to apply the committed log, before writes are stopped for a switchover."""
LEADER_SECONDS = 30.0
"""The switchover RPC times out after this long, more than a drain and a leadership transfer may take."""
WRITABLE_SECONDS = 15.0


class Call(msgspec.Struct, frozen=True, kw_only=True):
    """This RPC request asks the leader's node for a switchover."""

    to: str | None = None
    accept_damage: bool = False


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """The leader responds to a switchover request with the new term, or with an error and its HTTP status.

    Attributes:
        term: the earliest term in which the new leader leads.
        changed: False if the requested member was already the leader.
    """

    term: int = 0
    changed: bool = True
    word: str = ""
    status: int = 0
    message: str = ""


class SwitchOvers:
    """This class is both client and server of the switchover RPC.

    It registers the RPC handler, so it must be created before the node runs.

    Args:
        node: the Raft node, which calls the leader's node.
        lifecycle: the lifecycle of this node's MariaDB; None on a witness.
        views: the cluster views, which show when the new leader accepts writes.
    """

    def __init__(self, node: Node, lifecycle: Lifecycle | None, views: Views) -> None:
        self._node = node
        self._lifecycle = lifecycle
        self._views = views
        self._cluster = NodeCluster(node)
        self._under_way = False
        node.handle_rpc(SWITCH_OVER, self._on_call)

    # On any node

    async def switch_over(self, to: str | None, *, accept_damage: bool = False) -> SwitchedOver:
        """Transfer leadership to a member, and wait until that member accepts writes; see `LeaderSwitch`."""
        started = trio.current_time()
        response = await ask_leader(
            self._node,
            SWITCH_OVER,
            Call(to=to, accept_damage=accept_damage),
            timeout=LEADER_SECONDS,
            failure=SwitchOverFailed,
            uncertain="whether the leader changes is unknown, look at its state",
        )
        outcome = msgspec.msgpack.decode(response, type=Outcome)
        if outcome.word:
            raise SwitchOverFailed(outcome.word, outcome.status, outcome.message)
        with trio.move_on_after(WRITABLE_SECONDS) as scope:
            await self._views.changes.wait_until(lambda: self._takes_writes(self._views.current, outcome))
        if scope.cancelled_caught:
            raise SwitchOverFailed(
                "not_writable_yet",
                504,
                f"the leadership was handed over, but no leader has taken writes for {WRITABLE_SECONDS:g} s; "
                "look at its state: if its MariaDB cannot, another member will follow",
            )
        view = self._views.current
        leader = self._node.membership.get(NodeId(view.leader or ""))
        if leader is None or not (to is None or is_meant(leader, to)):
            name = leader.name if leader else view.leader
            raise SwitchOverFailed("another_leader", 409, f"{name} leads now, and not {to}: try again")
        return SwitchedOver(
            leader=leader.name,
            term=view.term,
            changed=outcome.changed,
            seconds=round(trio.current_time() - started, 3),
        )

    def _takes_writes(self, view: View, outcome: Outcome) -> bool:
        return view.writable and view.term >= outcome.term

    # On the leader's node

    async def _on_call(self, payload: bytes) -> bytes:
        call = msgspec.msgpack.decode(payload, type=Call)
        return msgspec.msgpack.encode(await self.hand_over(call.to, accept_damage=call.accept_damage))

    async def hand_over(self, to: str | None, *, accept_damage: bool = False) -> Outcome:
        """Transfer this node's leadership to the member `to`, or to the best successor if `to` is None."""
        if self._under_way:
            return Outcome(
                word="under_way", status=409, message="another switchover is under way, wait for its end"
            )
        self._under_way = True
        try:
            return await self._transfer_leadership(to, accept_damage=accept_damage)
        except SwitchOverFailed as error:
            return Outcome(word=error.word, status=error.status, message=str(error))
        finally:
            self._under_way = False

    async def _transfer_leadership(self, to: str | None, *, accept_damage: bool) -> Outcome:
        node, lifecycle = self._node, self._lifecycle
        heir = self._named(to) if to is not None else None
        if heir is not None and heir.id == node.id:
            return Outcome(term=node.term, changed=False)
        term = node.term
        with trio.move_on_after(CATCH_UP_SECONDS) as catch_up:
            if lifecycle is None:
                raise SwitchOverFailed("no_primary", 503, f"{node.name} leads and is a witness: try again")
            await lifecycle.changes.wait_until(lambda: lifecycle.writable or node.term != term)
            if node.term != term:
                return Outcome(term=node.term)  # this node could not become writable, and stepped down
            goal = 0 if lifecycle.is_contradicted else lifecycle.committed_sequence
            grade = Soundness.DAMAGED if accept_damage else lifecycle.concerns.soundness
            await node.changes.wait_until(lambda: self._obstacle(heir, goal, grade) is None)
        if catch_up.cancelled_caught:
            assert lifecycle is not None
            if not lifecycle.writable:
                raise SwitchOverFailed(
                    "no_primary", 503, f"{node.name} leads, but its MariaDB takes no writes yet: try again"
                )
            obstacle = self._obstacle(heir, goal, grade)
            if obstacle is not None:
                raise obstacle
        assert lifecycle is not None
        log.info("switching over", to=heir.name if heir is not None else None, term=term)
        lifecycle.step_down(heir.id if heir is not None else None)
        await lifecycle.changes.wait_until(lambda: not lifecycle.stepping_down)
        if node.is_leader and node.term == term:
            who = f"{heir.name} did not take" if heir is not None else "nobody took"
            raise SwitchOverFailed(
                "nobody_took_over", 503, f"{who} the leadership over: {node.name} goes on leading"
            )
        return Outcome(term=max(node.term, term + 1))

    def _named(self, to: str) -> Member:
        member = named_member(self._node, to, SwitchOverFailed)
        if member.suffrage is not Suffrage.VOTER:
            what = member.suffrage.name.lower()
            raise SwitchOverFailed("not_a_voter", 409, f"{to} is a {what} and cannot lead")
        return member

    def _obstacle(self, heir: Member | None, goal: int, grade: Soundness) -> SwitchOverFailed | None:
        """Return the error that prevents a leadership transfer for now, or None if nothing does."""
        peers = self._cluster.peers()
        if heir is None:
            peer = successor(peers)
            if peer is None:
                return SwitchOverFailed(
                    "no_successor", 409, "no other voter with a MariaDB that serves is up: start one"
                )
            return self._left_behind(peer, peers) or _lag(peer, goal)
        peer = next((peer for peer in peers if peer.id == heir.id), None)
        if peer is None:
            return SwitchOverFailed(
                "unreachable", 409, f"{heir.name} has not been heard from: start it, or mend the network"
            )
        if peer.notice.state is not DatabaseState.REPLICA:
            state = peer.notice.state.value
            return SwitchOverFailed(
                "not_ready", 409, f"{heir.name} cannot lead, its MariaDB is {state}: wait until it serves"
            )
        if peer.notice.soundness < grade:
            return SwitchOverFailed(
                NOT_SOUND,
                409,
                f"the data of {heir.name} is {peer.notice.soundness.name.lower()}, and its writes would pass "
                "wrong values on: run `wolfscale verify --repair` first",
            )
        return self._left_behind(peer, peers) or _lag(peer, goal)

    def _left_behind(self, heir: Peer, peers: Sequence[Peer]) -> SwitchOverFailed | None:
        """Return an error if a voter's MariaDB is older than the new leader's, and so could not replicate."""
        version = heir.notice.server_version
        assert self._lifecycle is not None
        others = {peer.name: peer.notice.server_version for peer in peers if peer.votes}
        others[self._node.name] = self._lifecycle.server_version
        older = {name: found for name, found in others.items() if is_newer(version, found)}
        if not older:
            return None
        named = ", ".join(f"{name} ({series_name(found)})" for name, found in sorted(older.items()))
        return SwitchOverFailed(
            "older_servers",
            409,
            f"{heir.name} runs MariaDB {series_name(version)}, which {named} could not follow: upgrade "
            "the packages there first. A leader that is stopped for that hands over by itself",
        )


def _lag(peer: Peer, goal: int) -> SwitchOverFailed | None:
    missing = goal - peer.notice.applied_sequence
    if missing <= 0:
        return None
    seconds = peer.notice.catch_up_seconds or 0.0
    estimate = f", in about {seconds:.0f} s" if seconds >= 1 else ""
    return SwitchOverFailed(
        "not_caught_up",
        409,
        f"{peer.name} is {missing} transactions behind: wait until it has caught up{estimate}",
    )
