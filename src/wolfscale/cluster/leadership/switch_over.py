"""Any node accepts a request for a switchover, and the leader's node checks and starts the switchover."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from typing import Protocol

import msgspec
import trio

from wolfscale.api.findings.wording import names, printable
from wolfscale.api.switching import (
    BUSY,
    BUSY_SESSIONS,
    NOT_CAUGHT_UP,
    NOT_SOUND,
    RETRY_SECONDS,
    TRANSIENT,
    UNDER_WAY,
    SwitchedOver,
    SwitchOverFailed,
)
from wolfscale.cluster.cluster import NodeCluster
from wolfscale.cluster.leadership.leader_change import asking_leader, is_meant, named_member
from wolfscale.common import logs
from wolfscale.common.reports.wording import counted
from wolfscale.mysql.mariadb_versions import is_newer, series_name
from wolfscale.node.declared_rpcs import RpcService, rpc
from wolfscale.node.node import Node
from wolfscale.node.peers.leader_calls import AtTermEnd
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.raft.types import Member, NodeId, Suffrage
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.lifecycle.long_work import LongWork, Work
from wolfscale.replication.lifecycle.promotion import ANNOUNCED_SECONDS
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import Soundness
from wolfscale.replication.members.ranking import CURRENT_SECONDS, best_successor, ranked, seconds_to_writable
from wolfscale.replication.members.steps import DatabaseState

log = logs.logger("wolfscale.app.switch_over")

REQUESTED = "a switchover was requested"
CATCH_UP_SECONDS = 5.0
"""The chosen member has this long to apply the committed log, before writes are stopped for a switchover."""
AFTER_WORK_SECONDS = 20.0
"""It has this long to apply or roll back the long work that has just ended."""
STOP_SECONDS = 15.0
"""A leader that is told to stop prepares its switchover for no longer than this."""
NAMING_SECONDS = 3.0
"""A switchover that ends long snapshots or sessions takes at most this long to name them."""
MAX_NAMED = 5
LEADER_SECONDS = 110.0
"""The switchover RPC times out after this long, more than all steps of a switchover may take."""
WRITABLE_SECONDS = 15.0


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """The leader responds to a switchover request with the new term, or with an error and its HTTP status.

    Attributes:
        term: the earliest term in which the new leader leads.
        changed: False if the requested member was already the leader.
        running: the long work that the switchover has not waited for, in words.
    """

    term: int = 0
    changed: bool = True
    word: str = ""
    status: int = 0
    message: str = ""
    running: list[str] = []


class SessionSearch(Protocol):
    """A session search names the sessions whose state lives on the leader, through any node."""

    async def __call__(self, node: Node, *, waits: bool) -> list[str]:
        """Return all such sessions in words, or with `waits` those that are worth waiting for."""


class SwitchOvers(RpcService):
    """This class is both client and server of the switchover RPC.

    Args:
        node: the Raft node, which calls the leader's node.
        lifecycle: the lifecycle of this node's MariaDB; None on a witness.
        views: the cluster views, which show when the new leader accepts writes.
        long_snapshots: names the snapshots that a switchover would end, or returns None if MariaDB fails.
        sessions_with_state: names the sessions that a switchover would end.
    """

    def __init__(
        self,
        node: Node,
        lifecycle: Lifecycle | None,
        views: Views,
        long_snapshots: Callable[[Node, LongWork], Awaitable[list[str] | None]],
        sessions_with_state: SessionSearch,
    ) -> None:
        super().__init__(node)
        self._lifecycle = lifecycle
        self._views = views
        self._long_snapshots = partial(long_snapshots, node)
        self._sessions_with_state = sessions_with_state
        self._cluster = NodeCluster(node)
        self._under_way = False

    # On any node

    async def switch_over(
        self, to: str | None, *, accept_damage: bool = False, wait_seconds: float | None = None
    ) -> SwitchedOver:
        """Transfer leadership to a member, and wait until that member accepts writes; see `LeaderSwitch`."""
        started = trio.current_time()
        request = self._switch if wait_seconds is None else self._switch_when_idle
        uncertain = "whether the leader will change is unknown: see `wolfscale status`"
        while True:
            async with asking_leader(self._node, SwitchOverFailed, uncertain):
                outcome = await request(to=to, accept_damage=accept_damage)
            if outcome.word not in TRANSIENT or trio.current_time() >= started + (wait_seconds or 0):
                break
            await trio.sleep(RETRY_SECONDS)
        if outcome.word:
            raise SwitchOverFailed(outcome.word, outcome.status, outcome.message)
        with trio.move_on_after(WRITABLE_SECONDS) as scope:
            await self._views.changes.wait_until(lambda: self._takes_writes(self._views.current, outcome))
        if scope.cancelled_caught:
            raise SwitchOverFailed(
                "not_writable_yet",
                504,
                "the leadership was transferred, but no leader has accepted writes for "
                f"{WRITABLE_SECONDS:g} s: see `wolfscale status`. If the new leader's MariaDB cannot accept "
                "them, another member will take over",
            )
        view = self._views.current
        leader = self._node.membership.get(NodeId(view.leader or ""))
        if leader is None or not (to is None or is_meant(leader, to)):
            name = leader.name if leader else view.leader
            raise SwitchOverFailed(
                "another_leader", 409, f"{name} has become the leader instead of {to}: try again"
            )
        return SwitchedOver(
            leader=leader.name,
            term=view.term,
            changed=outcome.changed,
            seconds=round(trio.current_time() - started, 3),
            running=outcome.running,
        )

    def _takes_writes(self, view: View, outcome: Outcome) -> bool:
        return view.writable and view.term >= outcome.term

    # On the leader's node

    @rpc("leader.switch", LEADER_SECONDS, AtTermEnd.WAIT)
    async def _switch(self, *, to: str | None = None, accept_damage: bool = False) -> Outcome:
        return await self.transfer_leadership(to, REQUESTED, accept_damage=accept_damage)

    # 0.7.0: it calls and serves this RPC; otherwise an argument of the other would do.
    @rpc("leader.switch_when_idle", LEADER_SECONDS, AtTermEnd.WAIT)
    async def _switch_when_idle(self, *, to: str | None = None, accept_damage: bool = False) -> Outcome:
        return await self.transfer_leadership(to, REQUESTED, accept_damage=accept_damage, when_idle=True)

    async def transfer_leadership(
        self, to: str | None, reason: str, *, accept_damage: bool = False, when_idle: bool = False
    ) -> Outcome:
        """Transfer this node's leadership to the member `to`, or to the best successor if `to` is None.

        With `when_idle`, the outcome is `BUSY` if the switchover would end long work, a dump or a backup,
        and otherwise `BUSY_SESSIONS` if it would end a session. The history of leaders shows the reason.
        """
        try:
            self._check_none_under_way()
            return await self._transfer_leadership(
                to, reason, accept_damage=accept_damage, when_idle=when_idle
            )
        except SwitchOverFailed as error:
            return Outcome(word=error.word, status=error.status, message=str(error))

    def _check_none_under_way(self) -> None:
        if self._under_way:
            raise SwitchOverFailed(UNDER_WAY, 409, "another switchover is under way: wait until it has ended")

    @contextmanager
    def _exclusively(self) -> Iterator[None]:
        self._check_none_under_way()
        self._under_way = True
        try:
            yield
        finally:
            self._under_way = False

    def transfer_at_once(self, successor: Peer, reason: str) -> str:
        """Begin a transfer without a drain, which ends the primary's work as a failover does.

        Returns:
            Why that member must not lead, or an empty string.
        """
        if self._lifecycle is not None:
            member = self._node.membership.get(NodeId(successor.id))
            if obstacle := self._obstacle(member, 0, self._lifecycle.concerns.soundness):
                return str(obstacle)
        log.info(
            "transferring leadership without waiting for open transactions",
            to=successor.name,
            term=self._node.term,
        )
        self._cluster.transfer_leadership(successor.id, reason)
        return ""

    @asynccontextmanager
    async def prepared_to_stop(self, lifecycle: Lifecycle) -> AsyncIterator[None]:
        """Prepare the switchover of a leader that must stop, whether or not a successor gets ready."""
        with lifecycle.long_work.holding_alters():
            if best_successor(self._cluster.peers()) is not None and not _is_harmful(lifecycle):
                with trio.move_on_after(STOP_SECONDS):
                    await trio.sleep(ANNOUNCED_SECONDS)
                    goal = 0
                    if await lifecycle.long_work.find():
                        await lifecycle.long_work.end_schema_changes()
                        goal = lifecycle.committed_sequence
                    await self._node.changes.wait_until(lambda: self._is_quick(None, goal))
            yield

    async def _transfer_leadership(
        self, to: str | None, reason: str, *, accept_damage: bool, when_idle: bool
    ) -> Outcome:
        node, lifecycle = self._node, self._lifecycle
        successor = self._named(to) if to is not None else None
        if successor is not None and successor.id == node.id:
            return Outcome(term=node.term, changed=False)
        term = node.term
        if lifecycle is None:
            raise SwitchOverFailed("no_primary", 503, f"the leader {node.name} is a witness: try again")
        with trio.move_on_after(CATCH_UP_SECONDS):
            await lifecycle.changes.wait_until(lambda: lifecycle.writable or node.term != term)
        if node.term != term:
            return Outcome(term=node.term)  # this node could not become writable, and stepped down
        self._check_writable(lifecycle)
        if when_idle:
            # While this only looks, it keeps neither an ALTER nor another switchover waiting.
            await self._check_idle(lifecycle, successor)
            if node.term != term:
                return Outcome(term=node.term)
        grade = Soundness.DAMAGED if accept_damage else lifecycle.concerns.soundness
        with self._exclusively(), lifecycle.long_work.holding_alters():
            running = await self._prepare(lifecycle, successor, grade, when_idle=when_idle)
            if node.term != term:
                return Outcome(term=node.term)
            self._check_writable(lifecycle)
            log.info("switching over", to=successor.name if successor is not None else None, term=term)
            lifecycle.step_down(successor.id if successor is not None else None, reason=reason)
            await lifecycle.changes.wait_until(lambda: not lifecycle.stepping_down)
        if node.is_leader and node.term == term:
            who = f"{successor.name} did not take" if successor is not None else "no member took"
            raise SwitchOverFailed(
                "nobody_took_over", 503, f"{who} over the leadership, so {node.name} remains the leader"
            )
        return Outcome(term=max(node.term, term + 1), running=running)

    async def _prepare(
        self, lifecycle: Lifecycle, successor: Member | None, grade: Soundness, *, when_idle: bool
    ) -> list[str]:
        """Do all that takes long while clients still write, and return the work that is not waited for."""
        if _is_harmful(lifecycle):
            await self._wait_able(lifecycle, successor, grade)
            return []
        own, peer = (
            self._cluster.own.notice,
            best_successor(self._cluster.peers(), successor.id if successor else None),
        )
        is_current = peer is not None and seconds_to_writable(peer.notice) <= CURRENT_SECONDS
        if (
            own.slowness.cause
            and is_current
            and not (own.schema_changes or self._obstacle(successor, 0, grade))
        ):
            return []  # each step would take a slow leader seconds, while its clients hardly write
        long_work, interrupted = lifecycle.long_work, []
        await trio.sleep(ANNOUNCED_SECONDS)
        was_busy = bool(await long_work.find())
        # Nothing is interrupted for a switchover that would be refused.
        await self._wait_able(lifecycle, successor, grade)
        if was_busy:
            if when_idle:
                await self._check_idle(lifecycle, successor)
            else:
                interrupted = await long_work.end_schema_changes()
            goal = lifecycle.committed_sequence
            with trio.move_on_after(AFTER_WORK_SECONDS):
                await self._node.changes.wait_until(lambda: self._is_quick(successor, goal))
            await self._wait_able(lifecycle, successor, grade)
        if when_idle:
            await self._check_idle(lifecycle, successor)
            return []
        snapshots: list[str] = []
        sessions: list[str] = []
        with trio.move_on_after(NAMING_SECONDS):
            snapshots += await self._long_snapshots(long_work) or ()
            sessions += await self._sessions_with_state(self._node, waits=False)
        found = [*interrupted, *(await long_work.find() or ())]
        return self._in_words(found, snapshots, successor) + _some_of(sessions)

    def _check_writable(self, lifecycle: Lifecycle) -> None:
        if not lifecycle.writable:
            raise SwitchOverFailed(
                "no_primary",
                503,
                f"{self._node.name} is the leader, but its MariaDB does not accept writes yet: try again",
            )

    async def _check_idle(self, lifecycle: Lifecycle, successor: Member | None) -> None:
        # This comes first, since it may take seconds, in which long work could begin.
        sessions = _some_of(await self._sessions_with_state(self._node, waits=True))
        snapshots = await self._long_snapshots(lifecycle.long_work)
        found = await lifecycle.long_work.find()
        if found is None or snapshots is None:
            raise SwitchOverFailed(
                BUSY, 409, f"the MariaDB of {self._node.name} does not report which statements are running"
            )
        running = self._in_words(found, snapshots, successor)
        if running or sessions:
            word = BUSY if running else BUSY_SESSIONS
            raise SwitchOverFailed(word, 409, f"a switchover now would end {names(running + sessions)}")

    def _in_words(
        self, found: Sequence[Work], snapshots: Sequence[str], successor: Member | None
    ) -> list[str]:
        """Name the primary's long work, and the backup that the successor's promotion would end."""
        running = sorted({printable(str(work)) for work in found})[:MAX_NAMED]
        running += sorted(map(printable, snapshots))[:MAX_NAMED]
        peer = best_successor(self._cluster.peers(), successor.id if successor is not None else None)
        if peer is not None and peer.notice.backups.is_running:
            running.append(f"the backup on {peer.name}")
        return running

    async def _wait_able(self, lifecycle: Lifecycle, successor: Member | None, grade: Soundness) -> None:
        """Wait until the successor has applied what is committed now, or raise why it cannot lead."""
        goal = 0 if lifecycle.is_contradicted else lifecycle.committed_sequence
        with trio.move_on_after(CATCH_UP_SECONDS):
            await self._node.changes.wait_until(lambda: self._obstacle(successor, goal, grade) is None)
        if (obstacle := self._obstacle(successor, goal, grade)) is not None:
            raise obstacle

    def _is_quick(self, successor: Member | None, goal: int) -> bool:
        """Return whether further waiting would not shorten the successor's promotion."""
        able = [
            peer.notice
            for peer in ranked(self._cluster.peers())
            if successor is None or peer.id == successor.id
        ]
        if not (able and self._node.is_leader):
            return True
        # Any current member may be chosen after the drain, and must first have rolled its own ALTER back.
        current = [notice for notice in able if seconds_to_writable(notice) <= CURRENT_SECONDS]
        has_applied = any(notice.applied_sequence >= goal for notice in current)
        return has_applied and not any(notice.schema_changes for notice in current)

    def _named(self, to: str) -> Member:
        member = named_member(self._node, to, SwitchOverFailed)
        if member.suffrage is not Suffrage.VOTER:
            what = member.suffrage.name.lower()
            raise SwitchOverFailed("not_a_voter", 409, f"{to} is a {what} and cannot lead")
        return member

    def _obstacle(self, successor: Member | None, goal: int, grade: Soundness) -> SwitchOverFailed | None:
        """Return the error that prevents a leadership transfer for now, or None if nothing does."""
        peers = self._cluster.peers()
        if successor is None:
            peer = best_successor(peers)
            if peer is None:
                return SwitchOverFailed(
                    "no_successor", 409, "no other voter is up and has a MariaDB that is ready: start one"
                )
            return self._left_behind(peer, peers) or _lag(peer, goal)
        peer = next((peer for peer in peers if peer.id == successor.id), None)
        if peer is None:
            return SwitchOverFailed(
                "unreachable", 409, f"{successor.name} is not responding: start it, or check the network"
            )
        if peer.notice.state is not DatabaseState.REPLICA:
            state = peer.notice.state.value
            return SwitchOverFailed(
                "not_ready",
                409,
                f"{successor.name} cannot lead while its MariaDB is {state}: wait until it is a replica",
            )
        if cause := peer.notice.slowness.cause:
            return SwitchOverFailed(
                "not_ready",
                409,
                f"{successor.name} is slow because of its {cause}: wait until it has recovered",
            )
        if peer.notice.soundness < grade:
            return SwitchOverFailed(
                NOT_SOUND,
                409,
                f"the data of {successor.name} is {peer.notice.soundness.name.lower()}, and its writes would "
                "spread wrong values: run `wolfscale verify --repair` first",
            )
        return self._left_behind(peer, peers) or _lag(peer, goal)

    def _left_behind(self, successor: Peer, peers: Sequence[Peer]) -> SwitchOverFailed | None:
        """Return an error if a voter's MariaDB is older than the new leader's, and so could not replicate."""
        version = successor.notice.server_version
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
            f"{successor.name} runs MariaDB {series_name(version)}, which {named} could not follow: upgrade "
            "the packages there first. A leader that is stopped for its upgrade transfers its leadership by "
            "itself",
        )


def _some_of(sessions: Sequence[str]) -> list[str]:
    """Name the first sessions, and count the rest."""
    named, rest = sorted(map(printable, sessions))[:MAX_NAMED], len(sessions) - MAX_NAMED
    return [*named, counted(rest, "more session")] if rest > 0 else named


def _is_harmful(lifecycle: Lifecycle) -> bool:
    """Return whether the leader's writes may spread wrong values, so that they must stop at once."""
    return lifecycle.is_contradicted or lifecycle.concerns.soundness is Soundness.DAMAGED


def _lag(peer: Peer, goal: int) -> SwitchOverFailed | None:
    seconds = peer.notice.catch_up_seconds or 0.0
    if goal and seconds > CATCH_UP_SECONDS:
        goal = max(goal, peer.notice.committed_sequence)  # something large has been committed since
    missing = goal - peer.notice.applied_sequence
    if missing <= 0:
        return None
    estimate = f", in about {seconds:.0f} s" if seconds >= 1 else ""
    return SwitchOverFailed(
        NOT_CAUGHT_UP,
        409,
        f"{peer.name} is {counted(missing, 'transaction')} behind: wait until it has caught up{estimate}",
    )
