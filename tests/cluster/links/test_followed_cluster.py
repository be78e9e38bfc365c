"""A proxy without a MariaDB follows nodes that are streams in memory, and its sessions choose among them."""

import contextlib
import logging
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import msgspec
import pytest
import trio
import trio.testing

from wolfscale import __version__
from wolfscale.cluster.links.followed_cluster import FollowedCluster
from wolfscale.cluster.links.session_backends import SessionBackends, session_backends
from wolfscale.common import logs
from wolfscale.node.errors import StreamRefused, Unreachable
from wolfscale.node.membership.takeover import TERM_GAP
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.cluster.control_stream import Caller, serve_control
from wolfscale.proxy.cluster.kill_calls import KillCall, Killed
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.reader_choice import Limits
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.execution.access import LoginAccess
from wolfscale.proxy.login.login_server import open_server

BOUND = 60.0


class Node:
    """A node that serves control streams."""

    def __init__(self, name: str, **view: Any) -> None:
        self.address = f"{name}:7400"
        self.views = Views(View(node=name, readable=True, **view))
        self.callers: set[Caller] = set()
        self.streams: list[trio.abc.Stream] = []
        self.up = True
        self.refuses = False
        self.responds = True
        self.asked: list[str] = []

    def change(self, **fields: Any) -> None:
        self.views.update(msgspec.structs.replace(self.views.current, **fields))

    async def respond(self, name: str, _arguments: dict[str, Any]) -> Any:
        self.asked.append(name)
        if not self.responds:
            await trio.sleep_forever()
        return False if name == "is_applying_blocked" else []

    async def lose(self) -> None:
        self.up = False
        for stream in self.streams:
            await trio.aclose_forcefully(stream)


class Network:
    """Stands in for a `Dialer`, and for the cluster a, b and c, of which a leads."""

    def __init__(self, nursery: trio.Nursery, *, aliases: dict[str, str] | None = None) -> None:
        self._nursery = nursery
        self._aliases = aliases or {}
        shared = {"term": 1, "leader": "a", "leader_address": "a:7400", "writable": True}
        shared |= {"committed_sequence": 10, "applied_sequence": 10}
        peers = ("a:7400", "b:7400", "c:7400")
        self.nodes = {name: Node(name, peers=peers, **shared) for name in "abc"}
        self.opened: list[tuple[str, str, bytes]] = []

    def __getitem__(self, name: str) -> Node:
        return self.nodes[name]

    def change(self, **fields: Any) -> None:
        """All nodes learn the same."""
        for node in self.nodes.values():
            node.change(**fields)

    async def open_stream(self, address: str, kind: str, release: bytes) -> trio.abc.Stream:
        assert (kind, release) == ("watch", __version__.encode())
        name = self._aliases.get(address, address).partition(":")[0]
        node = self.nodes.get(name)
        if node is None or not node.up:
            raise Unreachable(address, "nobody there")
        if node.refuses:
            raise StreamRefused(address, "this node takes no streams of kind 'watch'")
        ours, theirs = trio.testing.memory_stream_pair()
        node.streams.append(theirs)
        self._nursery.start_soon(self._serve, node, theirs)
        return ours

    async def _serve(self, node: Node, stream: trio.abc.Stream) -> None:
        with contextlib.suppress(ControlLost):
            await serve_control(stream, node.views, node.respond, callers=node.callers)

    async def open_leader(self, view: View, header: bytes) -> Opened:
        return await self.open_nonblocking_stream(view.leader_address, "leader", header)

    async def open_nonblocking_stream(
        self, address: str, kind: str, header: bytes = b"", **_options: object
    ) -> Opened:
        self.opened.append((address, kind, header))
        return Opened()


class Opened:
    """A stream to a server."""

    closed = False

    def close(self) -> None:
        self.closed = True


@asynccontextmanager
async def followed(
    peers: tuple[str, ...] = ("a:7400",),
    *,
    limits: Limits | None = None,
    aliases: dict[str, str] | None = None,
) -> AsyncIterator[tuple[FollowedCluster, Network]]:
    """A cluster of three that a proxy follows, knowing all of them."""
    with trio.fail_after(BOUND):
        async with trio.open_nursery() as nursery:
            network = Network(nursery, aliases=aliases)
            cluster = FollowedCluster(network, peers, limits)  # type: ignore[arg-type]
            cluster.leader_links.open = network.open_leader
            nursery.start_soon(cluster.watch)
            await until(cluster, lambda: len(chosen(cluster, 2)) == 2)
            yield cluster, network
            nursery.cancel_scope.cancel()


async def until(cluster: FollowedCluster, predicate: Callable[[], bool]) -> None:
    """Wait for what a change brings about."""
    while not predicate():
        with trio.move_on_after(0.1):
            await cluster.views.changes.wait()


def chosen(cluster: FollowedCluster, sessions: int) -> set[str]:
    """Where so many new sessions would read."""
    found = [SessionBackends(cluster) for _ in range(sessions)]
    for session in found:
        session.reselect_reader()
    names = {session.views.current.node for session in found}
    for session in found:
        session.leave()
    return names - {""}


async def test_all_members_are_followed_and_sessions_spread_over_the_followers() -> None:
    async with followed() as (cluster, _):
        sessions = [SessionBackends(cluster) for _ in range(4)]
        assert all(session.reselect_reader() for session in sessions)
        assert sorted(session.views.current.node for session in sessions) == ["b", "b", "c", "c"]
        # They stay where they are.
        assert not any(session.reselect_reader() for session in sessions)


async def test_members_that_a_takeover_left_out_get_no_reads_and_no_writes() -> None:
    async with followed() as (cluster, network):
        network["c"].change(term=1 + TERM_GAP, leader="c", leader_address="c:7400")
        await until(cluster, lambda: cluster.views.current.leader == "c")
        assert chosen(cluster, 4) == set()
        await network["c"].lose()
        await until(cluster, lambda: not cluster.views.current.writable)
        assert (cluster.views.current.leader, chosen(cluster, 4)) == ("c", set())


async def test_session_that_ends_counts_no_more() -> None:
    async with followed() as (cluster, _):
        first = SessionBackends(cluster)
        first.reselect_reader()
        for _ in range(3):
            with session_backends(cluster) as other:
                other.reselect_reader()
                assert other.views.current.node != first.views.current.node


async def test_lost_node_loses_its_sessions_and_comes_back_for_new_ones() -> None:
    async with followed() as (cluster, network):
        session = SessionBackends(cluster)
        session.reselect_reader()
        lost = session.views.current.node
        stream = await session.open_local(b"header")
        assert network.opened == [(f"{lost}:7400", "read-session", b"header")]
        await network[lost].lose()
        await until(cluster, lambda: not session.views.current.database_ready)
        assert isinstance(stream, Opened)
        assert stream.closed
        assert session.reselect_reader()
        assert session.views.current.node == ({"b", "c"} - {lost}).pop()
        network[lost].up = True
        await until(cluster, lambda: chosen(cluster, 1) == {lost})


async def test_only_the_node_that_a_session_reads_at_is_asked_about_its_server() -> None:
    async with followed() as (cluster, network):
        session = SessionBackends(cluster)
        assert session.reading_node is None
        session.reselect_reader()
        node, name = session.reading_node, session.views.current.node
        assert node is not None
        assert not await node.is_applying_blocked()
        assert [key for key in "abc" if "is_applying_blocked" in network[key].asked] == [name]
        await network[name].lose()
        await until(cluster, lambda: not session.views.current.database_ready)
        assert session.reading_node is None
        assert session.node is not node


async def test_session_of_a_lost_node_still_learns_who_leads() -> None:
    async with followed() as (cluster, network):
        session = SessionBackends(cluster)
        session.reselect_reader()
        views, lost = session.views, session.views.current.node
        await network[lost].lose()
        await until(cluster, lambda: not views.current.database_ready)
        network.change(term=2, leader="x", committed_sequence=11)
        await until(cluster, lambda: views.current.term == 2)
        assert views.current.leader == "x"
        assert views.progress.is_committed(11, 2)


async def test_follower_that_becomes_the_leader_is_left() -> None:
    async with followed() as (cluster, network):
        session = SessionBackends(cluster)
        session.reselect_reader()
        new = session.views.current.node
        network.change(term=2, leader=new, leader_address=f"{new}:7400")
        await until(cluster, lambda: not session.views.current.database_ready)
        assert session.reselect_reader()
        assert session.views.current.node in {"a", "b", "c"} - {new}


async def test_session_reads_on_the_leader_until_a_follower_serves() -> None:
    async with followed() as (cluster, network):
        for name in "bc":
            network[name].change(readable=False)
        await until(cluster, lambda: cluster.views.current.is_leader)
        session = SessionBackends(cluster)
        assert not session.reselect_reader()
        assert session.views.current.is_leader
        await session.open_local(b"header")
        assert network.opened == [("a:7400", "leader", b"header")]
        network["c"].change(readable=True)
        await until(cluster, lambda: not session.views.current.is_leader)
        assert session.reselect_reader()
        assert session.views.current.node == "c"


async def test_server_that_failed_a_session_is_avoided_by_it_alone() -> None:
    async with followed() as (cluster, _):
        session, other = SessionBackends(cluster), SessionBackends(cluster)
        session.reselect_reader()
        failed = session.views.current.node
        assert session.reject_reader()
        assert session.views.current.node != failed
        assert not session.reject_reader(), "there is none but these two"
        other.reselect_reader()
        assert other.views.current.node == failed


@pytest.mark.autojump
async def test_follower_that_stands_still_is_left_and_one_with_a_backlog_is_not() -> None:
    async with followed(limits=Limits(seconds=2.0)) as (cluster, network):
        network.change(committed_sequence=20)
        network["b"].change(applied_sequence=15)
        network["c"].change(applied_sequence=10)
        began = trio.current_time()
        while trio.current_time() < began + 4:
            network["b"].change(
                applied_sequence=network["b"].views.current.applied_sequence + 10,
                committed_sequence=network["b"].views.current.committed_sequence + 10,
            )
            await trio.sleep(0.1)
        assert chosen(cluster, 2) == {"b"}
        network["c"].change(applied_sequence=network["b"].views.current.committed_sequence)
        await until(cluster, lambda: chosen(cluster, 2) == {"b", "c"})


async def test_follower_with_too_many_transactions_to_apply_is_left() -> None:
    async with followed(limits=Limits(transactions=5)) as (cluster, network):
        network["c"].change(applied_sequence=4)
        await until(cluster, lambda: chosen(cluster, 2) == {"b"})


@pytest.mark.autojump
async def test_node_that_no_longer_responds_is_lost() -> None:
    reasons: list[object] = []
    async with followed() as (cluster, network):
        network["b"].responds = False
        with logs.subscription(lambda event: reasons.append(event.fields["reason"])):
            await until(cluster, lambda: chosen(cluster, 2) == {"c"})
            await trio.testing.wait_all_tasks_blocked()
    assert reasons == ["the node did not respond for 5 s"]


async def test_node_known_by_two_addresses_is_followed_once() -> None:
    async with followed(("first:1", "a:7400"), aliases={"first:1": "a:7400"}) as (cluster, network):
        await until(cluster, lambda: len(network["a"].callers) == 1)
        await network["a"].lose()
        network["a"].up = True
        network["a"].streams.clear()
        network.change(term=2, leader="b", leader_address="b:7400")
        await until(cluster, lambda: chosen(cluster, 2) == {"a", "c"})


async def test_node_that_is_removed_is_followed_no_more() -> None:
    async with followed() as (cluster, network):
        network.change(peers=("a:7400", "c:7400"))
        await until(cluster, lambda: chosen(cluster, 2) == {"c"})
        await until(cluster, lambda: not network["b"].callers)


@pytest.mark.autojump
async def test_witness_is_passed_over_and_no_warning() -> None:
    events: list[tuple[int, str]] = []
    async with followed() as (cluster, network):
        network["c"].refuses = True
        with logs.subscription(lambda event: events.append((event.level, event.text))):
            for stream in network["c"].streams:
                await trio.aclose_forcefully(stream)
            await until(cluster, lambda: chosen(cluster, 2) == {"b"})
            await trio.sleep(30.0)
            assert chosen(cluster, 2) == {"b"}
    told = [
        event
        for event in events
        if event
        != (logging.WARNING, "this proxy has no control connection to a node, and keeps trying to connect")
    ]
    assert told == [(logging.INFO, "a node does not accept standalone proxies")]
    assert len(events) == 2, "that it was lost, before"


async def test_sessions_are_shown_and_killed_through_one_node_only() -> None:
    async with followed() as (cluster, network):

        async def respond(name: str, _arguments: dict[str, Any]) -> Any:
            return [{"Id": "1"}] if name == "sessions" else msgspec.to_builtins(Killed(done=1))

        cluster.handler = respond
        callers = [caller for node in network.nodes.values() for caller in node.callers]
        assert len(callers) == 3
        call = msgspec.to_builtins(KillCall(connection=True, by="app", id=1))
        listed = [row for caller in callers for row in await caller.request("sessions")]
        killed = [msgspec.convert(await caller.request("kill", call=call), Killed) for caller in callers]
        assert listed == [{"Id": "1"}]
        assert sum(killed, Killed()) == Killed(done=1)


async def test_while_no_node_is_left_the_last_word_stands_but_nobody_leads() -> None:
    async with followed() as (cluster, network):
        for node in network.nodes.values():
            await node.lose()
        await until(cluster, lambda: not cluster.views.current.writable)
        view = cluster.views.current
        assert (view.term, view.leader, view.database_ready) == (1, "a", False)
        with pytest.raises(ControlLost):
            await SessionBackends(cluster).node.members()
        for node in network.nodes.values():
            node.up = True
        await until(cluster, lambda: cluster.views.current.writable)


async def test_commit_that_any_node_of_the_term_knows_is_known() -> None:
    async with followed() as (cluster, network):
        session = SessionBackends(cluster)
        session.reselect_reader()
        network["b"].change(committed_sequence=12)
        await until(cluster, lambda: session.views.progress.is_committed(12, 1))
        network["c"].change(term=2, leader="b", committed_sequence=30)
        await until(cluster, lambda: session.views.current.term == 2)
        assert not session.views.progress.is_committed(13, 1)


@pytest.mark.autojump
@pytest.mark.parametrize(("acknowledged", "is_on_leader"), [(10, False), (11, True)])
async def test_login_goes_to_the_leader_if_the_follower_lacks_an_acknowledged_write(
    acknowledged: int, is_on_leader: bool
) -> None:
    async with followed() as (cluster, network):
        # The followers have applied 10, and know of no later commit, which may have changed a password.
        Acknowledged(cluster.numbers).note(acknowledged)
        with session_backends(cluster) as session:
            _, leader, _ = await open_server(
                session, b"", LoginAccess(session, SessionLimits(consistency=Level.NODE)).is_local
            )
        assert leader is is_on_leader
        assert (network.opened[-1][0] == "a:7400") is is_on_leader
