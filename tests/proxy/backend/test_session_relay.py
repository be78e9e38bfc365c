"""The leader's end of other nodes' sessions: every byte arrives, and whoever ends one side ends both."""

import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest
import trio

from wolfscale.host.net.reactor import EventLoop
from wolfscale.host.net.shared_link import SharedLink
from wolfscale.host.net.streams import NonblockingStream, over_tls
from wolfscale.node import Credentials
from wolfscale.node.peers.tls import HOSTNAME
from wolfscale.proxy.backend.session_relay import relay_session
from wolfscale.proxy.cluster.confirmed_socket import Heads, confirmed

HEADER = b"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n"
MEGABYTES = bytes(range(251)) * 20_000
LIMIT_SECONDS = 60


@pytest.fixture(params=["a stream of its own", "a channel"])
def relayed(request: pytest.FixtureRequest, tmp_path: Path):
    return partial(_relayed, tmp_path, request.param == "a channel")


@asynccontextmanager
async def _relayed(
    directory: Path, shared: bool, confirm: Callable[[bytes], bytes] | None = None
) -> AsyncIterator[tuple[NonblockingStream, trio.SocketStream]]:
    """Both ends of a session: what the peer's proxy has, and what the server has accepted."""
    path = directory / "server.sock"
    credentials = Credentials.from_secret(b"a secret for two", "test")
    with trio.socket.socket(socket.AF_UNIX) as listener:
        await listener.bind(str(path))
        listener.listen()
        near, far = socket.socketpair()
        peer = over_tls(near, credentials.client, server_hostname=HOSTNAME)
        leaders = over_tls(far, credentials.server)
        loop = EventLoop()
        with trio.fail_after(LIMIT_SECONDS):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(leaders.do_handshake)
                await peer.do_handshake()
            async with trio.open_nursery() as nursery:
                await nursery.start(loop.run)

                def serve(header: bytes, stream: NonblockingStream) -> None:
                    nursery.start_soon(relay_session, loop, stream, str(path), header, confirm)

                links = [SharedLink(loop, peer), SharedLink(loop, leaders, serve)] if shared else []
                if shared:
                    peer = links[0].open(HEADER)
                else:
                    serve(HEADER, leaders)
                accepted, _ = await listener.accept()
                async with peer, trio.SocketStream(accepted) as server:
                    assert await received(server, len(HEADER)) == HEADER
                    yield peer, server
                for link in links:
                    link.close()
                nursery.cancel_scope.cancel()


async def received(stream: trio.abc.ReceiveStream, size: int) -> bytes:
    data = bytearray()
    while len(data) < size:
        data += await stream.receive_some(size - len(data))
    return bytes(data)


async def test_megabytes_go_both_ways_at_once(relayed) -> None:
    async with relayed() as ends, trio.open_nursery() as nursery:

        async def check(stream: trio.abc.ReceiveStream) -> None:
            assert await received(stream, len(MEGABYTES)) == MEGABYTES

        for end in ends:
            nursery.start_soon(end.send_all, MEGABYTES)
            nursery.start_soon(check, end)


async def test_response_that_nobody_reads_does_not_keep_the_next_command_back(relayed) -> None:
    async with relayed() as (peer, server), trio.open_nursery() as nursery:
        nursery.start_soon(server.send_all, MEGABYTES)
        for command in (b"one", b"two"):
            await peer.send_all(command)
            assert await received(server, len(command)) == command
        assert await received(peer, len(MEGABYTES)) == MEGABYTES


async def test_each_response_says_what_is_committed_by_then(relayed) -> None:
    numbers = iter(range(5, 100))
    async with relayed(lambda data: confirmed(data, next(numbers))) as (peer, server):
        heads = Heads()
        for sequence in (5, 6):
            await server.send_all(b"OK")
            response = b""
            while not response:
                response += heads.feed(await peer.receive_some())
            assert (response, heads.committed_sequence) == (b"OK", sequence)
        await peer.send_all(b"as it is")
        assert await received(server, 8) == b"as it is"


async def test_last_words_arrive_before_the_end(relayed) -> None:
    async with relayed() as (peer, server):
        await server.send_all(MEGABYTES[:100_000])
        await server.aclose()
        assert await received(peer, 100_000) == MEGABYTES[:100_000]
        assert await peer.receive_some() == b""


async def test_server_hears_of_a_client_that_is_gone(relayed) -> None:
    async with relayed() as (peer, server):
        await peer.aclose()
        assert await server.receive_some() == b""


async def test_session_without_a_server_ends(tmp_path: Path) -> None:
    near, far = (NonblockingStream(end) for end in socket.socketpair())
    async with near:
        with pytest.raises(FileNotFoundError):
            await relay_session(EventLoop(), far, str(tmp_path / "nobody.sock"), HEADER)
        assert await near.receive_some() == b""
