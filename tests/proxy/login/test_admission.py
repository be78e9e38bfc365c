"""Connections that are not logged in are bounded: in number, per address, and in time."""

import contextlib
import functools
import socket
from types import SimpleNamespace

import pymysql
import pytest
import trio
import trio.testing

import wolfscale.proxy.login.login
from tests.support.proxy.pair import Pair, cluster, rows
from tests.support.waiting import until
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.handshake import build_auth_switch
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.settings import ProxySettings
from wolfscale.proxy.listener import Listener
from wolfscale.proxy.login.admission import Admission
from wolfscale.proxy.login.authentication import authenticate


def test_address_with_too_many_half_open_connections_is_turned_away_and_others_are_not() -> None:
    admission = Admission(max_sessions=8, max_logins=4)
    assert [admission.arrive("a") for _ in range(7)] == [True] * 6 + [False]
    assert admission.arrive("b")
    admission.leave("a")
    assert admission.arrive("a")
    assert not admission.arrive("a")


def test_address_is_forgotten_with_its_last_connection() -> None:
    admission = Admission(max_sessions=100, max_logins=4)
    for number in range(1000):
        assert admission.arrive(f"10.0.0.{number}")
        admission.leave(f"10.0.0.{number}")
    assert not admission._addresses


@pytest.mark.parametrize("most", [1, 2, 3])
def test_few_sessions_in_all_are_not_made_fewer_by_the_bound_of_one_address(most: int) -> None:
    admission = Admission(max_sessions=most, max_logins=1)
    assert all(admission.arrive("a") for _ in range(most))


async def test_one_address_never_has_all_turns() -> None:
    admission = Admission(max_sessions=100, max_logins=4)
    having: list[str] = []

    async def log_in(address: str, *, for_ever: bool) -> None:
        assert admission.arrive(address)
        try:
            async with admission.turn(address):
                having.append(address)
                if for_ever:
                    await trio.sleep_forever()
        finally:
            admission.leave(address)

    async with trio.open_nursery() as nursery:
        for _ in range(10):
            nursery.start_soon(functools.partial(log_in, "flood", for_ever=True))
        await trio.testing.wait_all_tasks_blocked()
        assert having == ["flood", "flood"]
        with trio.fail_after(60):
            await log_in("other", for_ever=False)
        assert having[-1] == "other"
        nursery.cancel_scope.cancel()
    assert not admission._addresses


@pytest.mark.mariadb
async def test_flood_of_silent_connections_from_one_address_keeps_nobody_else_out(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        proxy.listener = listener = Listener(
            proxy, ProxySettings(max_connections=40), limits=SessionLimits(login_seconds=60), max_logins=8
        )
        listening = socket.create_server(("127.0.0.1", 0), backlog=100)
        port = listening.getsockname()[1]
        async with trio.open_nursery() as nursery:
            await nursery.start(listener.serve, [listening])
            flood = [await _from("127.0.0.2", port) for _ in range(35)]
            await until(lambda: listener.statistics.refused_connections >= 5)
            assert listener.statistics.sessions == 30
            proxy.address = ("127.0.0.1", port)

            def client() -> None:
                with proxy.connect() as connection:
                    assert rows(connection, "SELECT v FROM t WHERE id = 1") == [("one",)]

            await proxy.run(client)
            for stream in flood:
                await stream.aclose()
            await until(lambda: not listener.statistics.sessions)
            assert not listener._admission._addresses
            nursery.cancel_scope.cancel()


async def _from(address: str, port: int) -> trio.SocketStream:
    sock = trio.socket.socket()
    await sock.bind((address, 0))
    await sock.connect(("127.0.0.1", port))
    return trio.SocketStream(sock)


@pytest.mark.mariadb
async def test_client_that_sends_a_byte_at_a_time_is_ended_at_the_limit(servers: Pair) -> None:
    async with cluster(servers, limits=SessionLimits(login_seconds=0.5)) as proxy:
        stream = await trio.open_tcp_stream(*proxy.address)
        response = b""

        async def drip() -> None:
            try:
                for byte in b"\xff\x00\x00\x01" + bytes(255):
                    await stream.send_all(bytes((byte,)))
                    await trio.sleep(0.01)
            except trio.BrokenResourceError:
                pass

        async with stream, trio.open_nursery() as nursery:
            nursery.start_soon(drip)
            with trio.fail_after(60):
                while data := await stream.receive_some():
                    response += data
            nursery.cancel_scope.cancel()
        assert b"login did not finish within 0.5 s" in response
        assert proxy.listener.statistics.log_ins_failed == 1


@pytest.mark.mariadb
@pytest.mark.parametrize("step", ["_shake_hands", "_admit"], ids=["the greeting", "the OK"])
async def test_timeout_just_before_a_packet_is_read_in_its_place(servers, monkeypatch, step):
    send = getattr(wolfscale.proxy.login.login, step)

    async def late(*arguments, **named):
        deadline = trio.current_effective_deadline()
        with trio.CancelScope(shield=True):
            await trio.sleep_until(deadline)
        return await send(*arguments, **named)

    monkeypatch.setattr(wolfscale.proxy.login.login, step, late)
    async with cluster(servers, limits=SessionLimits(login_seconds=1)) as proxy:
        with pytest.raises(pymysql.OperationalError, match="The login did not finish"):
            await proxy.run(proxy.connect)


async def test_timeout_during_an_auth_switch_is_numbered_after_the_clients_response():
    (near, _), (far, _) = trio.testing.memory_stream_pair(), trio.testing.memory_stream_pair()
    client, switch = PacketStream(near), build_auth_switch(NATIVE_PASSWORD, bytes(20))
    client.next_sequence = 2
    login = functools.partial(authenticate, secure=False, final=True, first=switch)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(login, client, PacketStream(far), SimpleNamespace())
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert client.next_sequence == 4


@pytest.mark.mariadb
async def test_first_write_waits_for_room_on_the_leader(servers: Pair) -> None:
    # Who may administer connections gets one more.
    servers.primary.execute("CREATE USER crowd@'%'", "GRANT SELECT, UPDATE ON demo.* TO crowd@'%'")
    servers.catch_up()
    [(most,)] = servers.primary.execute("SELECT @@max_connections")
    write = "UPDATE t SET v = 'one' WHERE id = 1"
    limits = SessionLimits(leader_seconds=3, replica_seconds=20, fence_seconds=0.2, outcome_seconds=0.2)
    others: list[Connection] = []
    async with cluster(servers, limits=limits) as proxy:
        connection = await proxy.run(functools.partial(proxy.connect, user="crowd", password=""))
        await proxy.run(rows, connection, "SELECT 1")
        servers.primary.execute("SET GLOBAL max_connections = 10")
        try:
            with contextlib.suppress(ServerError):
                while True:
                    path = servers.primary.socket_path
                    others.append(await Connection.connect(socket_path=path, user="crowd"))
            with pytest.raises(pymysql.err.OperationalError, match="was not executed") as failure:
                await proxy.run(rows, connection, write)
            assert failure.value.args[0] == 1040
            async with trio.open_nursery() as nursery:
                nursery.start_soon(proxy.run, rows, connection, write)
                await others.pop().aclose()
        finally:
            for other in others:
                await other.aclose()
            servers.primary.execute(f"SET GLOBAL max_connections = {most}", "DROP USER crowd@'%'")
        connection.close()
