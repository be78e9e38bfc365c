"""The peer port: who gets in, what strangers can do to it, streams, notices."""

import contextlib
import socket
from collections.abc import Awaitable, Callable
from pathlib import Path

import msgspec
import pytest
import trio

from tests.node.node_cluster import SECRET, TIMEOUT, cluster, committed_everywhere, propose
from tests.support.lost_packets import lose_packets
from tests.support.waiting import until
from wolfscale.host.net import dead_peers
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.node import Dialer, SecretMismatch, StreamRefused, Unreachable
from wolfscale.node.node import Node
from wolfscale.node.peers import acceptor, dialer, links
from wolfscale.node.peers.links import Links, RaftHello
from wolfscale.node.peers.tls import Credentials
from wolfscale.raft import Raft, Term
from wolfscale.raft.messages import VoteResponse

OPENS = pytest.mark.parametrize(
    "opens", [Dialer.open_stream, Dialer.open_nonblocking_stream], ids=["trio", "nonblocking"]
)
"""The two ways to open a stream."""
Opens = Callable[..., Awaitable[trio.abc.Stream]]


async def echo(kind: str, header: bytes, stream: trio.abc.Stream) -> None:
    await stream.send_all(kind.encode() + b" " + header + b"\n")
    async for data in stream:
        await stream.send_all(data)


async def say_bye(_kind: str, _header: bytes, stream: trio.abc.Stream) -> None:
    await stream.send_all(b"bye")


async def receive(stream: trio.abc.ReceiveStream, size: int) -> bytes:
    data = b""
    while len(data) < size:
        data += await stream.receive_some(size - len(data))
    return data


@OPENS
async def test_stream_reaches_its_handler_with_kind_and_header(tmp_path: Path, opens: Opens) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start(
            "node-1", bootstrap=True, prepare=lambda node: node.handle_stream("session", echo)
        )
        dialer = Dialer(Credentials.from_secret(SECRET, "a proxy's worker process"))
        async with await opens(dialer, one.node.address, "session", b"PROXY") as stream:
            assert await receive(stream, 14) == b"session PROXY\n"
            async with trio.open_nursery() as nursery:
                nursery.start_soon(stream.send_all, b"x" * 1_000_000)
                assert await receive(stream, 1_000_000) == b"x" * 1_000_000


async def test_more_streams_at_once_than_a_node_proves_are_all_opened(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start(
            "node-1", bootstrap=True, prepare=lambda node: node.handle_stream("session", say_bye)
        )
        dialer = Dialer(Credentials.from_secret(SECRET, "a proxy's worker process"))
        served = []

        async def open_one() -> None:
            async with await dialer.open_nonblocking_stream(one.node.address, "session") as stream:
                served.append(await receive(stream, 3))

        with trio.fail_after(TIMEOUT):
            async with trio.open_nursery() as nursery:
                for _ in range(2 * acceptor.MAX_HANDSHAKES):
                    nursery.start_soon(open_one)
        assert served == [b"bye"] * 2 * acceptor.MAX_HANDSHAKES


@pytest.mark.autojump
async def test_stream_that_would_be_given_up_in_the_middle_is_not_begun() -> None:
    with socket.create_server(("127.0.0.1", 0)) as nobody:
        address = f"127.0.0.1:{nobody.getsockname()[1]}"
        opener = Dialer(Credentials.from_secret(SECRET, "test"))
        turns = opener._turns[address, "session"]
        for other in range(dialer.AT_ONCE):
            turns.acquire_on_behalf_of_nowait(other)

        async def end_one() -> None:
            await trio.sleep(6)
            turns.release_on_behalf_of(0)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(end_one)
            with trio.fail_after(10), pytest.raises(Unreachable, match="at once"):
                await opener.open_nonblocking_stream(address, "session")


@pytest.mark.autojump
async def test_stream_whose_turn_comes_late_is_opened_only_if_others_were() -> None:
    with socket.create_server(("127.0.0.1", 0)) as nobody:
        address = f"127.0.0.1:{nobody.getsockname()[1]}"
        opener = Dialer(Credentials.from_secret(SECRET, "test"))
        failures: list[str] = []

        async def open_one() -> None:
            with pytest.raises(Unreachable) as failure:
                await opener.open_nonblocking_stream(address, "session")
            failures.append(str(failure.value))

        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            for _ in range(3 * dialer.AT_ONCE):
                nursery.start_soon(open_one)
        # Not one timeout after the other.
        assert trio.current_time() - began < 2 * dialer.OPEN_TIMEOUT
        assert sum("no connection to it could be opened" in failure for failure in failures) == (
            2 * dialer.AT_ONCE
        )


@OPENS
async def test_stream_that_ends_on_purpose_ends_cleanly_and_a_torn_one_does_not(
    tmp_path: Path, opens: Opens
) -> None:
    def prepare(node: Node) -> None:
        node.handle_stream("clone", say_bye)
        node.handle_stream("session", echo)

    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True, prepare=prepare)
        dialer = Dialer(Credentials.from_secret(SECRET, "test"))
        stream = await opens(dialer, one.node.address, "clone")
        assert await receive(stream, 3) == b"bye"
        assert await stream.receive_some() == b""
        await stream.aclose()
        stream = await opens(dialer, one.node.address, "session", b"PROXY")
        assert await receive(stream, 14) == b"session PROXY\n"
        await one.stop()
        with pytest.raises(trio.BrokenResourceError):
            await stream.receive_some()
        await trio.aclose_forcefully(stream)


@OPENS
async def test_stream_of_an_unknown_kind_is_refused_with_the_reason(tmp_path: Path, opens: Opens) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True)
        with pytest.raises(StreamRefused, match="no streams of kind 'nonsense'"):
            await opens(Dialer(Credentials.from_secret(SECRET, "test")), one.node.address, "nonsense")


async def test_handler_that_breaks_costs_its_stream_only(tmp_path: Path) -> None:
    async def break_down(_kind: str, _header: bytes, _stream: trio.abc.Stream) -> None:
        raise KeyError("a bug")

    async with cluster(tmp_path) as nodes:
        one = await nodes.start(
            "node-1", bootstrap=True, prepare=lambda node: node.handle_stream("session", break_down)
        )
        stream = await Dialer(Credentials.from_secret(SECRET, "test")).open_stream(
            one.node.address, "session"
        )
        with pytest.raises(trio.BrokenResourceError):
            await stream.receive_some()
        await trio.aclose_forcefully(stream)
        await propose(await nodes.leader(), b"1")


@OPENS
async def test_dialer_with_another_secret_is_refused_and_counted(tmp_path: Path, opens: Opens) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True)
        with pytest.raises(SecretMismatch):
            await opens(
                Dialer(Credentials.from_secret(b"another secret of a stranger", "x")), one.node.address, "rpc"
            )
        await until(lambda: (seen := one.node.status().acceptor).failed_handshakes + seen.wrong_secret)


@OPENS
async def test_dialer_that_finds_nobody_says_so(tmp_path: Path, opens: Opens) -> None:
    dialer = Dialer(Credentials.from_secret(SECRET, "test"))
    for address in ("127.0.0.1:1", "no port", "::1:7400"):
        with pytest.raises(Unreachable, match=address):
            await opens(dialer, address, "rpc")


@pytest.mark.parametrize(
    "garbage", [b"GET / HTTP/1.0\r\n\r\n", b"\x16\x03\x01\xff\xff" + b"\x00" * 70_000, b"\xff" * 1000, b""]
)
async def test_garbage_on_the_peer_port_hurts_nobody(tmp_path: Path, garbage: bytes) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True)
        host, port = one.node.address.split(":")
        stream = await trio.open_tcp_stream(host, int(port))
        try:
            await stream.send_all(garbage)
            await stream.send_eof()
            while await stream.receive_some():
                pass
        except trio.BrokenResourceError:
            pass
        await stream.aclose()
        await propose(await nodes.leader(), b"1")
        # The node asks its own address, too, whether another one has its identity.
        await until(lambda: not one.node.status().acceptor.handshakes)


def reset(sock: socket.socket) -> None:
    """Close a connection as a port scanner does, or a process that was killed with bytes unread."""
    stream = NonblockingStream(sock)
    stream.reset_on_close()
    stream.close()


async def test_connection_that_is_reset_before_it_is_served_hurts_nobody(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True)
        host, port = one.node.address.split(":")
        # The node runs in this thread, so it finds each connection when the reset is there already.
        for _ in range(3):
            reset(socket.create_connection((host, int(port))))
        await until(lambda: one.node.status().acceptor.failed_handshakes >= 3)
        await propose(await nodes.leader(), b"1")


@OPENS
async def test_dialer_whose_connection_is_reset_at_once_says_so(
    monkeypatch: pytest.MonkeyPatch, opens: Opens
) -> None:
    connect = dialer.Dialer._connect

    async def connect_and_wait_for_the_reset(self: dialer.Dialer, address: str) -> trio.SocketStream:
        stream = await connect(self, address)
        reset(listening.accept()[0])
        await trio.lowlevel.wait_readable(stream.socket)
        return stream

    monkeypatch.setattr(dialer.Dialer, "_connect", connect_and_wait_for_the_reset)
    with socket.create_server(("127.0.0.1", 0)) as listening:
        address = "{}:{}".format(*listening.getsockname())
        with pytest.raises(Unreachable, match="connection was lost"):
            await opens(Dialer(Credentials.from_secret(SECRET, "test")), address, "rpc")


@OPENS
async def test_dialer_at_the_port_of_something_else_says_which_port_is_meant(opens: Opens) -> None:
    async def greet(stream: trio.SocketStream) -> None:
        async with stream:
            await stream.send_all(b"J\x00\x00\x00\x0a5.5.5-10.11.19-MariaDB")
            await stream.receive_some()

    async with trio.open_nursery() as nursery:
        (listening,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, greet, [listening])
        address = "{}:{}".format(*listening.socket.getsockname())
        with pytest.raises(Unreachable, match="7400 by default"):
            await opens(Dialer(Credentials.from_secret(SECRET, "test")), address, "rpc")
        nursery.cancel_scope.cancel()
    with pytest.raises(Unreachable, match="Connection refused"):
        await opens(Dialer(Credentials.from_secret(SECRET, "test")), address, "rpc")


async def test_half_open_connections_are_bounded_in_number_and_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(acceptor, "MAX_HANDSHAKES", 3)
    monkeypatch.setattr(acceptor, "HANDSHAKE_TIMEOUT", 2.0)
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True)
        host, port = one.node.address.split(":")
        silent = [await trio.open_tcp_stream(host, int(port)) for _ in range(6)]
        for stream in silent:
            with contextlib.suppress(trio.BrokenResourceError):
                assert await stream.receive_some() == b""
            await stream.aclose()
        assert one.node.status().acceptor.turned_away == 3
        two = await nodes.start("node-2")
        await two.node.wait_member()


async def test_raft_stream_for_another_identity_is_refused(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True)
        dialer = Dialer(Credentials.from_secret(SECRET, "test"))
        hello = RaftHello(
            sender="node-9.x", name="node-9", address="127.0.0.1:1", recipient="node-1.old", takes_hurry=True
        )
        with pytest.raises(StreamRefused, match=f"this node is {one.node.id}"):
            await dialer.open_stream(one.node.address, links.KIND, msgspec.msgpack.encode(hello))
        with pytest.raises(StreamRefused, match="is invalid"):
            await dialer.open_stream(one.node.address, links.KIND, b"\xc1")


async def test_nonsense_on_a_raft_stream_costs_that_stream_only(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        await nodes.grow(2)
        leader = await nodes.leader()
        hello = RaftHello(
            sender="node-9.x", name="9", address="127.0.0.1:1", recipient=leader.node.id, takes_hurry=True
        )
        dialer = Dialer(Credentials.from_secret(SECRET, "test"))
        for nonsense in (b"\xff\xff\xff\xff", b"\0\0\0\0", b"\0\0\0\2\0\xff", b"\0\0\0\3\x09ab"):
            stream = await dialer.open_stream(leader.node.address, links.KIND, msgspec.msgpack.encode(hello))
            await stream.send_all(nonsense)
            assert await stream.receive_some() == b""
            await stream.aclose()
        await committed_everywhere(nodes.running, await propose(leader, b"1"))


@pytest.mark.parametrize("is_older", [False, True])
async def test_vote_has_its_quiet_time_only_for_a_peer_that_can_decode_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_older: bool
) -> None:
    received, step = [], Raft.step

    class OlderHello(RaftHello, frozen=True):
        def __post_init__(self) -> None:
            msgspec.structs.force_setattr(self, "takes_quiet_ms", False)

    def record(raft, sender, message):
        if isinstance(message, VoteResponse) and message.term == 0:
            received.append(message.quiet_ms)
        step(raft, sender, message)

    monkeypatch.setattr(Raft, "step", record)
    monkeypatch.setattr(links, "RaftHello", OlderHello if is_older else RaftHello)
    async with cluster(tmp_path) as nodes:
        await nodes.grow(2)
        one, two = nodes.running
        one.node._links.send(two.node.id, VoteResponse(term=Term(0), granted=False, quiet_ms=7))
        assert await until(lambda: received) == [0 if is_older else 7]


async def test_notices_reach_every_member_and_the_newest_wins(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        await nodes.grow(3)
        first = nodes.running[0].node
        for number in range(100):
            first.publish(b"%d" % number)
        for one in nodes.running:
            await one.node.changes.wait_until(
                lambda one=one: first.id in one.node.notices and one.node.notices[first.id].data == b"99"  # type: ignore[misc]
            )
        late = await nodes.start("node-4")
        await late.node.changes.wait_until(lambda: first.id in late.node.notices)
        with pytest.raises(ValueError, match="a notice of"):
            first.publish(bytes(70_000))
        ages = {member.id: member.notice_age for member in late.node.status().members}
        assert ages[first.id] is not None


async def test_status_shows_members_and_links(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        await nodes.grow(3)
        leader = await nodes.leader()
        await committed_everywhere(nodes.running, await propose(leader, b"1"))
        status = leader.node.status()
        assert [member.name for member in status.members] == ["node-1", "node-2", "node-3"]
        assert all(member.connected for member in status.members)
        assert status.leader_name == leader.node.name
        assert {link.outgoing for link in status.links} == {True}
        assert status.acceptor.open_streams >= 2
        follower = next(one for one in nodes.running if one is not leader)
        assert {member.match_index for member in follower.node.status().members} == {None}


async def test_status_says_why_a_member_that_is_heard_from_cannot_be_reached(tmp_path: Path) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))  # and nobody listens
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        async with cluster(tmp_path) as nodes:
            one, *_, other = await nodes.grow(3)
            await other.stop()
            await nodes.start("node-3", advertise_address=address)
            while not (member := one.node.status().members[2]).connected or not member.unreachable:
                await trio.sleep(0.01)
            assert member.unreachable == "Connection refused"
            assert {member.unreachable for member in one.node.status().members[:2]} == {None}


async def test_status_tells_of_a_member_that_can_be_reached_and_gets_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(dialer.USER_TIMEOUTS_MS, "raft-with-history", 200)

    async def lose(_self: Links, _kind: str, _header: bytes, stream: NonblockingStream) -> None:
        """Take a stream as a network does whose MTU is too small for what follows."""
        lose_packets(stream.plain_socket)
        await trio.sleep_forever()

    async with cluster(tmp_path) as nodes:
        one, _, other = await nodes.grow(3)
        await other.stop()
        monkeypatch.setattr(Links, "serve", lose)
        await nodes.restart(other)
        await until(lambda: "MTU" in (one.node.status().members[2].unreachable or ""))
        assert one.node.status().members[1].unreachable is None


async def test_stream_to_a_machine_that_was_lost_meanwhile_ends(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dead_peers, "UNRESPONSIVE_MS", 100)
    lost, ended = trio.Event(), trio.Event()

    async def respond(_kind: str, _header: bytes, stream: trio.abc.Stream) -> None:
        await lost.wait()
        await stream.send_all(b"an answer")
        with contextlib.suppress(trio.BrokenResourceError):
            await stream.receive_some()
        ended.set()

    async with cluster(tmp_path) as nodes:
        one = await nodes.start(
            "node-1", bootstrap=True, prepare=lambda node: node.handle_stream("session", respond)
        )
        dialer = Dialer(Credentials.from_secret(SECRET, "test"))
        stream = await dialer.open_nonblocking_stream(one.node.address, "session")
        lose_packets(stream.plain_socket)
        # Else this end would notice first, and say so.
        stream.plain_socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 0)
        lost.set()
        await ended.wait()
        await trio.aclose_forcefully(stream)
