"""Whatever a client sends, the listener goes on serving others."""

import contextlib
import struct
import time
from pathlib import Path

import pytest
import trio
from hypothesis import strategies as st

from tests.support.proxy.examples import examples
from tests.support.proxy.pair import Cluster, Pair, cluster, rows
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT, raw_client
from tests.support.waiting import until
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError
from wolfscale.mysql.results import parse_error
from wolfscale.proxy.backend import upload
from wolfscale.proxy.cluster.limits import SessionLimits

pytestmark = pytest.mark.mariadb

_DANGEROUS = {int(Command.QUERY), int(Command.STMT_PREPARE)}
_RETRANSMISSION, _KEEPALIVE = "01", "02"
"""What a TCP connection's timer is for, as in /proc/net/tcp."""


def _timer(port: int | None, peer_port: int) -> str:
    """The timer that runs for a connection on this machine, at the side that has `port`."""
    for line in Path("/proc/net/tcp").read_text(encoding="ascii").splitlines()[1:]:
        _, local, remote, _, _, timer, *_ = line.split()
        if (local[-4:], remote[-4:]) == (f"{port:04X}", f"{peer_port:04X}"):
            return timer[:2]
    raise AssertionError(f"no connection from {peer_port} to {port}")


async def _send_and_drain(stream: trio.SocketStream, data: bytes) -> None:
    async with stream:
        with trio.fail_after(60), contextlib.suppress(trio.BrokenResourceError):
            await stream.send_all(data)
            await stream.send_eof()
            while await stream.receive_some():
                pass


async def _still_serves(proxy: Cluster) -> None:
    def client() -> None:
        with proxy.connect() as connection:
            assert rows(connection, "SELECT v FROM t WHERE id = 1") == [("one",)]

    await proxy.run(client)
    await until(lambda: not proxy.listener.statistics.sessions)


async def test_garbage_instead_of_a_login_is_survived(servers: Pair) -> None:
    packet = st.builds(
        lambda body, sequence, wrong: struct.pack("<I", len(body) + wrong | sequence << 24) + body,
        st.binary(max_size=200),
        st.integers(0, 255),
        st.sampled_from([0, 0, 0, 1, 100_000]),
    )
    async with cluster(servers) as proxy:
        for data in examples(st.one_of(st.binary(max_size=300), packet)):
            await _send_and_drain(await trio.open_tcp_stream(*proxy.address), data)
        await _still_serves(proxy)
        assert proxy.listener.statistics.log_ins_failed > 0


@pytest.mark.parametrize("capabilities", [OLD_CLIENT, MODERN_CLIENT], ids=["old", "modern"])
async def test_garbage_commands_are_survived(servers: Pair, capabilities: int) -> None:
    # Text stays harmless: what is hostile here is the protocol.
    command = st.one_of(
        st.binary(max_size=40).filter(lambda data: not data or data[0] not in _DANGEROUS),
        st.builds(
            lambda number, rest: bytes((number,)) + rest,
            st.sampled_from([int(number) for number in Command if number not in _DANGEROUS]),
            st.binary(max_size=40),
        ),
        st.builds(
            lambda number, flags, rest: struct.pack("<BIBI", number, 1, flags, 1) + rest,
            st.sampled_from([int(Command.STMT_EXECUTE), int(Command.STMT_BULK_EXECUTE)]),
            st.integers(0, 255),
            st.binary(max_size=40),
        ),
    )
    async with cluster(servers) as proxy:
        for payload in examples(command):
            async with raw_client(proxy, capabilities) as client:
                try:
                    await client.prepare("SELECT v FROM t WHERE id = ? AND v = ?")
                    await client.send(payload)
                    await client.send(bytes((Command.QUIT,)))
                    stream = client.packets.stream
                    with trio.fail_after(60):
                        while await stream.receive_some():
                            pass
                except ConnectionLost, RemoteProtocolError, trio.BrokenResourceError:
                    pass
        await _still_serves(proxy)


async def test_half_open_logins_are_bounded_in_time(servers: Pair) -> None:
    async with cluster(servers, limits=SessionLimits(login_seconds=0.1)) as proxy:
        stream = await trio.open_tcp_stream(*proxy.address)
        async with stream:
            response = b""
            with trio.fail_after(60):
                while data := await stream.receive_some():
                    response += data
        assert b"login did not finish within 0.1 s" in response
        assert proxy.listener.statistics.log_ins_failed == 1


async def test_client_that_vanishes_in_a_response_ends_its_session(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        connection = await Connection.connect(
            user="app", password="secret", host=proxy.address[0], port=proxy.address[1], database="demo"
        )
        await connection.packets.command(b"\x03SELECT REPEAT('x', 1000000) FROM mysql.help_topic LIMIT 200")
        await connection.packets.read()
        await connection.packets.aclose_forcefully()
        await _still_serves(proxy)


async def test_silent_client_is_asked_for_signs_of_life_as_mariadb_does(servers: Pair) -> None:
    async with cluster(servers) as proxy:

        def client(port: int | None) -> str:
            with proxy.connect(port=port) as connection:
                assert rows(connection, "SELECT v FROM t WHERE id = 1") == [("one",)]
                own_port = connection._sock.getsockname()[1]
                deadline = time.monotonic() + 60
                while (timer := _timer(port, own_port)) == _RETRANSMISSION and time.monotonic() < deadline:
                    time.sleep(0.005)
                return timer

        assert await proxy.run(client, servers.primary.port) == _KEEPALIVE
        assert await proxy.run(client, proxy.address[1]) == _KEEPALIVE


async def test_command_without_an_end_is_refused(servers: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(upload, "MAX_UPLOAD_BYTES", 3 << 24)
    async with cluster(servers) as proxy:
        for first in (b"\x00", b"\x03SELECT '", b"\x17\1\0\0\0", b"\x18\1\0\0\0\0\0", b"\x18\2\0\0\0\0\0"):
            async with raw_client(proxy) as client:
                await client.prepare("SELECT ?")
                # The refusal may overtake what is still being sent: then the connection breaks.
                with contextlib.suppress(ConnectionLost):
                    for _ in range(6):
                        packet = first.ljust((1 << 24) - 1, b"x")
                        await client.packets.send_raw(b"\xff\xff\xff\0" + packet)
                    assert parse_error(await client.packets.read()).errno == 1153
        await _still_serves(proxy)
