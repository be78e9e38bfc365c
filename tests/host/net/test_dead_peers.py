"""Connections to a machine that stopped responding while something was on its way to it."""

import contextlib
import socket
import struct

import pytest
import trio

from tests.support.lost_packets import lose_packets
from wolfscale.host.net import dead_peers
from wolfscale.host.net.dead_peers import end_if_unresponsive
from wolfscale.host.net.streams import NonblockingStream

TIMEOUT = 60.0
_ESTABLISHED = b"\1"
"""TCP_ESTABLISHED (linux/tcp_states.h), as TCP_INFO begins."""


def tcp_pair() -> tuple[NonblockingStream, socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as server:
        near = socket.create_connection(server.getsockname())
        far, _ = server.accept()
    return NonblockingStream(near), far


async def test_connection_to_a_lost_machine_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dead_peers, "UNRESPONSIVE_MS", 100)
    stream, far = tcp_pair()
    with far, trio.fail_after(TIMEOUT):
        async with stream, trio.open_nursery() as nursery:
            lose_packets(far)
            await stream.send_all(b"a question")

            async def look() -> None:
                while True:
                    end_if_unresponsive(stream)
                    await trio.sleep(0.01)

            nursery.start_soon(look)
            with contextlib.suppress(trio.BrokenResourceError):
                assert await stream.receive_some() == b""
            nursery.cancel_scope.cancel()


async def test_connection_to_a_reader_that_was_lost_while_it_paused_ends(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(dead_peers, "UNRESPONSIVE_MS", 100)
    stream, far = tcp_pair()
    with far, trio.fail_after(TIMEOUT):
        async with stream:
            _fill(stream)
            while not _probes(stream.plain_socket):
                await trio.sleep(0.01)
            lose_packets(far)
            while stream.plain_socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) == _ESTABLISHED:
                end_if_unresponsive(stream)
                await trio.sleep(0.01)


async def test_connection_whose_reader_pauses_does_not_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dead_peers, "UNRESPONSIVE_MS", 0)
    stream, far = tcp_pair()
    with far, trio.fail_after(TIMEOUT):
        async with stream:
            _fill(stream)
            while not _probes(stream.plain_socket):  # Linux asks the reader whether it has room again
                end_if_unresponsive(stream)
                await trio.sleep(0.01)
            end_if_unresponsive(stream)
            assert far.recv(1) == b"x"
            with pytest.raises(BlockingIOError):
                stream.plain_socket.recv(1)


def _fill(stream: NonblockingStream) -> None:
    with contextlib.suppress(BlockingIOError):
        while True:
            stream.plain_socket.send(b"x" * 65536)


def _probes(sock: socket.socket) -> int:
    probes: int = struct.unpack("4B", sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 4))[3]
    return probes
