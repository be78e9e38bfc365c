"""All nodes of a cluster, followed by a proxy that has none beside it, each by a control stream of its own.

One of them is asked what a node is asked; each tells what its own MariaDB has applied. Sessions read at one
of them (`session_backends`), chosen by the rules of `proxy.cluster.reader_choice`.

The control stream to one of several nodes, on which no request waits beyond the end of a term.

The node that is asked is the leader's if possible. When that is cut off it answers late or never, while the
others have elected another.
"""

import functools
import math
import random
from collections.abc import Callable, Container, Sequence
from typing import Any, Protocol

import msgspec
import trio

from wolfscale import logs
from wolfscale.app.proxies.leader_links import LeaderLinks
from wolfscale.node.errors import NodeError, StreamRefused
from wolfscale.node.peers.dialer import Dialer
from wolfscale.proxy.cluster.control_stream import ControlClient, Handler
from wolfscale.proxy.cluster.isolation import Contact, Isolation
from wolfscale.proxy.cluster.kill_calls import Killed
from wolfscale.proxy.cluster.reader_choice import (
    Candidate,
    Delay,
    Limits,
    best_informed,
    committed,
    excess,
    is_uneven,
    leader_view,
    least_used,
    reader_view,
    readers,
)
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import ControlLost

log = logs.logger("wolfscale.app.followed_cluster")

RETRY_SECONDS = 0.2
MAX_RETRY_SECONDS = 2.0
"""A node that comes back is noticed that late at most."""
POLL_SECONDS = 0.5
"""How often it is looked whether a node has fallen behind while nothing was told, and whether sessions are
spread unevenly."""
QUERY_SECONDS = 2.0
RESPONSE_SECONDS = 5.0
"""A node that does not answer for so long is stuck: it is followed no more until it does."""
_REPEATED = frozenset(
    {"accounts", "groups_written", "groups_written_by_unknown", "ids", "is_written", "read_position"}
)
"""Any node can answer these, and it does no harm if two do."""
_OF_ONE_TERM = frozenset({"intent_begin", "intent_end", "spread_settings"})
"""Only the leader that they name can carry these out."""


class FollowedControl(ControlClient):
    """A `ControlClient` of a proxy that follows all nodes.

    Args:
        stream: to one node.
        cluster_views: tell the newest term that any node knows.
        asked: gives the client of the node that is asked now; raises `ControlLost` if there is none.
    """

    def __init__(
        self, stream: trio.abc.Stream, cluster_views: Views, asked: Callable[[], ControlClient]
    ) -> None:
        super().__init__(stream)
        self._cluster_views = cluster_views
        self._asked = asked

    async def request(self, name: str, **arguments: Any) -> Any:
        """Ask the node, or the one that is asked in the next term; see `Caller.request`."""
        if name not in _REPEATED and name not in _OF_ONE_TERM:
            return await super().request(name, **arguments)
        with self._cluster_views.while_term_lasts():
            return await super().request(name, **arguments)
        if name in _OF_ONE_TERM:
            raise ControlLost(f"the leader changed before the node answered {name}")
        return await self._asked().request(name, **arguments)


class Reading(Protocol):
    """A session that reads at a node."""

    def cut(self) -> None:
        """Close what it has open there: the node is lost."""
        ...


class FollowedNode:
    """One node, as long as one control stream to it lasts.

    Attributes:
        address: its peer address.
        control: the stream's client.
        views: what a session sees that reads there.
        delay: of its MariaDB.
        sessions: those that read there.
        moves: so many of them may still choose another node before it is looked again.
        lost: set when the stream has ended.
    """

    def __init__(self, address: str, control: ControlClient) -> None:
        self.address = address
        self.control = control
        self.views = Views()
        self.delay = Delay()
        self.sessions: set[Reading] = set()
        self.moves = 0
        self.lost = trio.Event()

    @property
    def id(self) -> str:
        """The node's id."""
        return self.view.node

    @property
    def view(self) -> View:
        """What it tells."""
        return self.control.views.current


class FollowedCluster:
    """What the proxy knows of the cluster; `watch` must be running.

    Args:
        dialer: proves the secret.
        peers: addresses of nodes; all members are followed as soon as one of these tells them.
        limits: how far a server may be behind and be read from.
        quiet: nodes that cannot be followed are no news to whoever needs the leader only.
        write_wait_seconds: after so many without a leader the views say `cut_off`.
    """

    def __init__(
        self,
        dialer: Dialer,
        peers: Sequence[str],
        limits: Limits | None = None,
        *,
        quiet: bool = False,
        write_wait_seconds: float = math.inf,
    ) -> None:
        self.views = Views()
        """Who leads, as of the node that knows it best."""
        self.handler: Handler | None = None
        """Answers what a node asks the proxy."""
        self.dialer = dialer
        self.leader_links = LeaderLinks(dialer)
        self._peers = tuple(peers)
        self._limits = limits or Limits()
        self._quiet = quiet
        self._isolation = Isolation(write_wait_seconds)
        self._nodes: dict[str, FollowedNode] = {}
        """By their ids."""
        self._left: set[FollowedNode] = set()
        """Nodes that are lost; their sessions wait for what the others tell until they choose again."""
        self._asked: FollowedNode | None = None
        """The node that is asked, and that asks."""
        self._readers: frozenset[str] = frozenset()
        """The ids of those that sessions may read from."""

    async def watch(self) -> None:
        """Follow the cluster's nodes until cancelled."""
        scopes: dict[str, trio.CancelScope] = {}
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.leader_links.run)
            nursery.start_soon(self._look_regularly)
            while True:
                members = self.views.current.peers
                wanted = {*self._peers, *members}
                for address in wanted - scopes.keys():
                    scopes[address] = trio.CancelScope()
                    nursery.start_soon(self._keep_following, address, scopes[address])
                for address in scopes.keys() - wanted:
                    scopes.pop(address).cancel()
                await self.views.changes.wait_until(
                    lambda seen=members: self.views.current.peers != seen  # type: ignore[misc]
                )

    async def _keep_following(self, address: str, scope: trio.CancelScope) -> None:
        failures, seconds = logs.Repetition(), RETRY_SECONDS
        with scope:
            while True:
                began = trio.current_time()
                try:
                    await self._follow(address)
                except* StreamRefused as group:
                    # A witness, or a node whose proxy is switched off: nobody reads there.
                    if failures.times(StreamRefused) == 1:
                        log.info("a node takes no proxies", through=address, reason=_reason(group))
                except* (NodeError, ControlLost, OSError) as group:
                    reason = _reason(group)
                    if (times := failures.times(reason)) and not self._quiet:
                        log.warning("cannot follow a node", through=address, reason=reason, times=times)
                lasted = trio.current_time() - began > MAX_RETRY_SECONDS
                seconds = RETRY_SECONDS if lasted else min(2 * seconds, MAX_RETRY_SECONDS)
                await trio.sleep(seconds)

    async def _follow(self, address: str) -> None:
        """Follow a node until it is lost.

        Raises: what has ended it, within an exception group.
        """
        stream = await self.dialer.open_stream(address, "watch")
        control = FollowedControl(stream, self.views, lambda: self.control)
        node = FollowedNode(address, control)
        control.handler = functools.partial(self._answer, node)
        async with stream, trio.open_nursery() as nursery:
            with trio.move_on_after(RESPONSE_SECONDS) as scope:
                await nursery.start(control.run)
            if scope.cancelled_caught:
                raise ControlLost(f"the node told nothing for {RESPONSE_SECONDS:g} s")
            other = self._nodes.get(node.id)
            if other is None:
                await self._keep(node)
            nursery.cancel_scope.cancel()
        # It is followed by another address of its already, one of which was given and not a member's.
        assert other is not None
        await other.lost.wait()

    async def _keep(self, node: FollowedNode) -> None:
        id = node.id
        self._nodes[id] = node
        log.info("following a node", node=id, through=node.address)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._question, node.control)
                while True:
                    self._look()
                    await node.control.views.changes.wait()
        finally:
            del self._nodes[id]
            self._left.add(node)
            node.lost.set()
            self._look()
            for session in node.sessions:
                session.cut()

    async def _question(self, control: ControlClient) -> None:
        """A process that is stopped, or a machine that hangs, keeps its connections and says nothing."""
        while True:
            await trio.sleep(QUERY_SECONDS)
            with trio.move_on_after(RESPONSE_SECONDS) as scope:
                await control.members()
            if scope.cancelled_caught:
                raise ControlLost(f"the node did not answer for {RESPONSE_SECONDS:g} s")

    async def _look_regularly(self) -> None:
        while True:
            await trio.sleep(POLL_SECONDS)
            self._count()
            self._look()

    def _count(self) -> None:
        """Let some sessions of the nodes move that have many more than another."""
        least = min((len(self._nodes[id].sessions) for id in self._readers), default=0)
        for id, node in self._nodes.items():
            node.moves = excess(len(node.sessions), least) if id in self._readers else 0

    def _look(self) -> None:
        """Put together what the nodes have told."""
        nodes = self._nodes
        asked = self._asked
        views = [node.view for node in nodes.values()]
        best = best_informed(views, asked.view if asked is not None else None)
        if best is None:
            # Who leads now nobody knows; what is open on the leader may go on.
            self._asked = None
            found: frozenset[str] = frozenset()
            base = msgspec.structs.replace(self.views.current, writable=False, ending=False)
        else:
            self._asked = asked = nodes[best.node]
            self.views.place = asked.control.views.place
            base = msgspec.structs.replace(best, committed_sequence=committed(best, views))
            found = readers(base, self._candidates(base), self._limits)
        contact = Contact.LEADER if best is not None and best.leader is not None else Contact.MINORITY
        base = msgspec.structs.replace(base, cut_off=self._isolation.note(contact, trio.current_time()))
        changed, self._readers = found != self._readers, found
        # All at once: whoever is woken by one of them finds the others up to date.
        if (view := leader_view(base, alone=not found)) != self.views.current or changed:
            self.views.update(view)
        self._left = {node for node in self._left if node.sessions}
        for node in (*nodes.values(), *self._left):
            ready = node.id in found and not node.lost.is_set()
            view = reader_view(base, node.view, ready=ready, crowded=node.moves > 0)
            # Whoever waits at a node that does not serve may choose one that has come.
            if view != node.views.current or changed:
                node.views.update(view)

    def _candidates(self, base: View) -> list[Candidate]:
        now = trio.current_time()
        candidates = []
        for node in self._nodes.values():
            view = node.view
            node.delay.update(now, committed=base.committed_sequence, applied=view.applied_sequence)
            candidates.append(
                Candidate(
                    node=view.node,
                    readable=view.readable,
                    applied_sequence=view.applied_sequence,
                    delay_seconds=node.delay.seconds(now),
                )
            )
        return candidates

    def choose(self, but: Container[str]) -> FollowedNode | None:
        """The node for a session to read at; None: the leader only.

        Args:
            but: none of these ids.
        """
        found = [self._nodes[id] for id in self._readers if id not in but]
        # So that the first sessions of several proxies do not meet at one node.
        random.shuffle(found)
        return least_used(found, lambda node: len(node.sessions))

    def choose_anew(self, node: FollowedNode, but: Container[str]) -> FollowedNode | None:
        """Another node for a session of one that has many; None: it stays.

        Args:
            node: where it reads.
            but: none of these ids.
        """
        other = self.choose(but)
        if other is None or not is_uneven(len(node.sessions), len(other.sessions)):
            return None
        node.moves -= 1
        if not node.moves:
            node.views.update(msgspec.structs.replace(node.views.current, crowded=False))
        return other

    async def _answer(self, node: FollowedNode, name: str, arguments: dict[str, Any]) -> Any:
        """What a node asks the proxy; all but one are told of no sessions, so that none is found twice."""
        if self.handler is None:
            raise ControlLost("this proxy has not begun to serve")
        if node is not self._asked:
            return {"sessions": [], "uploads": 0}.get(name, msgspec.to_builtins(Killed()))
        return await self.handler(name, arguments)

    @property
    def control(self) -> ControlClient:
        """Of the node that is asked.

        Raises:
            ControlLost: there is none.
        """
        if self._asked is None:
            raise ControlLost("no node of the cluster can be reached")
        return self._asked.control


def _reason(error: BaseException) -> str:
    """The first error's words; nurseries put groups into groups."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return str(error)
