"""Clients that repeat a log-in are served without a task, and find what any other client finds."""

import random
import socket
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from typing import Any

import pymysql
import pytest
import trio
from proxy_pair import PASSWORD, Cluster, Pair, cluster, rows, shared_servers
from test_client_tls import offered
from test_log_in_accounts import refusal

from wolfscale.mysql.auth import scramble, sha1_of_password
from wolfscale.mysql.framing import packet
from wolfscale.mysql.handshake import parse_greeting
from wolfscale.mysql.results import parse_error
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend import spare_connections
from wolfscale.proxy.listener import Listener
from wolfscale.proxy.login import recent_accounts, regulars
from wolfscale.proxy.session import newcomers
from wolfscale.sockets import NonblockingStream

servers = shared_servers
pytestmark = pytest.mark.mariadb

READ = "SELECT v FROM t WHERE id = 1"
WRITE = "UPDATE t SET v = v WHERE id = 1"
ZONE = "SET time_zone = '+05:00'"
STATE = (
    "SELECT CURRENT_USER(), USER(), DATABASE(), @a, @@autocommit, @@sql_mode, @@time_zone, "
    "@@character_set_client, LAST_INSERT_ID(), @@tx_isolation, @@default_week_format"
)


@pytest.fixture(autouse=True)
def _nothing_expires(monkeypatch: pytest.MonkeyPatch, servers: Pair) -> Iterator[None]:
    monkeypatch.setattr(recent_accounts, "KEPT_SECONDS", 600.0)
    monkeypatch.setattr(newcomers, "YOUNG_SECONDS", 600.0)
    for name in ("LOCAL_SECONDS", "KEPT_SECONDS", "RULES_SECONDS"):
        monkeypatch.setattr(spare_connections, name, 600.0)
    servers.create_account("regular")
    yield
    servers.change("DROP USER IF EXISTS regular@'%'", "DELETE FROM demo.t WHERE id > 3")


@pytest.fixture(autouse=True)
def tasks(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """What each task was started for."""
    started: list[str] = []

    def note(name: str) -> None:
        start = getattr(Listener, f"start_{name}")

        def noted(*arguments: Any) -> None:
            started.append(name)
            start(*arguments)

        monkeypatch.setattr(Listener, f"start_{name}", noted)

    note("log_in")
    note("session")
    return started


@pytest.fixture(params=[False, True], ids=["follower", "leader"])
def leads(request: pytest.FixtureRequest) -> bool:
    return bool(request.param)


async def _until(holds: Callable[[], object]) -> None:
    with trio.fail_after(60):
        while not holds():
            await trio.sleep(0.002)


async def _connect(proxy: Cluster, **options: Any) -> Any:
    return await proxy.run(lambda: proxy.connect(**{"user": "regular", "ssl_disabled": True, **options}))


async def _visit(proxy: Cluster, *statements: str, **options: Any) -> Any:
    """What the last statement of a new session gives, once that has ended."""
    before = proxy.listener.statistics.sessions
    with await _connect(proxy, **options) as connection:
        answers = [await proxy.run(rows, connection, sql) for sql in statements]
    await _until(lambda: proxy.listener.statistics.sessions <= before)
    return answers[-1]


async def _become_regular(proxy: Cluster, tasks: list[str], *statements: str) -> None:
    """Visit until a session of these statements needs no task."""
    await _until(lambda: proxy.views.current.committed_sequence)
    for _ in range(8):
        tasks.clear()
        await _visit(proxy, *statements or (READ,))
        if not tasks:
            return
    raise AssertionError(f"each visit needs {tasks}")


@asynccontextmanager
async def _expecting(
    servers: Pair, tasks: list[str], *statements: str, **options: Any
) -> AsyncIterator[Cluster]:
    async with cluster(servers, **options) as proxy:
        await _become_regular(proxy, tasks, *statements)
        yield proxy
        assert proxy.listener.statistics.sessions_failed == 0


@asynccontextmanager
async def _greeted(proxy: Cluster) -> AsyncIterator[tuple[PacketStream, bytes]]:
    """A client that has said nothing, and what the regular would say in its place."""
    regular = proxy.listener._worker.regulars.expected("127.0.0.1")
    packets = PacketStream(NonblockingStream(socket.create_connection(proxy.address)))
    try:
        salt = parse_greeting(await packets.read()).salt
        yield packets, packet(scramble(sha1_of_password(PASSWORD), salt).join(regular.around), 1)
    finally:
        await packets.aclose_forcefully()


async def test_short_sessions_need_no_task(servers: Pair, tasks: list[str], leads: bool) -> None:
    visit = (ZONE, "INSERT INTO t (v) VALUES ('new')")
    async with _expecting(servers, tasks, *visit, leads=leads) as proxy:
        [(before,)] = servers.primary.execute("SELECT COUNT(*) FROM demo.t")
        for _ in range(20):
            await _visit(proxy, *visit)
        assert tasks == []
        assert await _visit(proxy, "SELECT COUNT(*) FROM t") == [(before + 20,)]
        assert proxy.listener._admission.addresses == 0


async def test_nothing_is_left_of_the_session_before(servers: Pair, tasks: list[str], leads: bool) -> None:
    plain = (ZONE, "SET NAMES latin1", "INSERT INTO t (v) VALUES ('new')")
    other = ("SET @a = 1, sql_mode = 'ANSI_QUOTES', autocommit = 0", WRITE, "COMMIT")
    async with cluster(servers, leads=leads) as proxy:
        first = await _visit(proxy, STATE)
        await _become_regular(proxy, tasks, *plain)
        for before in (plain, other, plain):
            await _visit(proxy, *before)
            assert await _visit(proxy, STATE) == first
        assert "log_in" not in tasks


async def test_first_write_has_its_own_settings_whatever_was_expected(
    servers: Pair, tasks: list[str]
) -> None:
    write = "INSERT INTO t (v) VALUES (CONCAT(FROM_UNIXTIME(86400), ' ', DATABASE()))"
    zones = [f"SET time_zone = '+0{hours}:00'" for hours in (1, 2)]
    async with _expecting(servers, tasks, READ) as proxy:
        for zone in zones:
            await _become_regular(proxy, tasks, zone, write)
        for hours in (1, 1, 2, 1, 2, 2):
            await _visit(proxy, zones[hours - 1], write)
            newest = servers.primary.execute("SELECT v FROM demo.t ORDER BY id DESC LIMIT 1")
            assert newest == ((f"1970-01-02 0{hours}:00:00 demo",),)
        # A write may need a task: the only spare connection may still be told what was expected.
        assert "log_in" not in tasks


async def test_leaders_connection_is_kept_for_others_if_no_write_comes(
    servers: Pair, tasks: list[str]
) -> None:
    async with _expecting(servers, tasks, READ, WRITE) as proxy:
        opened = len(proxy.leader_streams)
        servers.primary.pause()
        try:
            assert await _visit(proxy, READ) == [("one",)]
        finally:
            servers.primary.resume()
        await _until(lambda: not proxy.listener._newcomers._unwanted.under_way)
        await _visit(proxy, WRITE)
        assert (len(proxy.leader_streams), tasks) == (opened, [])


async def test_first_write_goes_to_the_leader_of_now(servers: Pair, tasks: list[str]) -> None:
    async with _expecting(servers, tasks, WRITE) as proxy:
        opened = len(proxy.leader_streams)
        with await _connect(proxy) as connection:
            proxy.change(term=2)
            await proxy.run(rows, connection, WRITE)
        assert len(proxy.leader_streams) == opened + 1


async def test_first_write_outlives_a_spare_connection(servers: Pair, tasks: list[str]) -> None:
    async with _expecting(servers, tasks, WRITE) as proxy:
        with await _connect(proxy) as connection:
            servers.primary.execute("KILL USER regular@'%'")
            gone = "SELECT 1 FROM information_schema.processlist WHERE user = 'regular'"
            await _until(lambda: not servers.primary.execute(gone))
            assert await proxy.run(rows, connection, WRITE) == []


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ("ALTER USER regular@'%' ACCOUNT LOCK", 4151),
        ("REVOKE ALL ON demo.* FROM regular@'%'", 1044),
        ("ALTER USER regular@'%' IDENTIFIED BY 'another'", 1045),
        ("ALTER USER regular@'%' REQUIRE SSL", 1045),
        ("DROP USER regular@'%'", 1045),
    ],
)
async def test_account_is_looked_at_each_time(
    servers: Pair, tasks: list[str], change: str, error: int
) -> None:
    async with _expecting(servers, tasks) as proxy:
        servers.change(change)
        number, _ = await refusal(proxy, user="regular", ssl_disabled=True)
        assert number == error


async def test_server_is_asked_when_it_has_applied_what_was_committed(
    servers: Pair, tasks: list[str]
) -> None:
    async with _expecting(servers, tasks) as proxy:
        known = proxy.views.current.committed_sequence
        servers.replica.execute("STOP SLAVE SQL_THREAD")
        try:
            servers.primary.execute("ALTER USER regular@'%' ACCOUNT LOCK")
            await _until(lambda: proxy.views.current.committed_sequence > known)
            async with _greeted(proxy) as (packets, log_in):
                await packets.send_raw(log_in)
                servers.replica.execute("START SLAVE SQL_THREAD")
                assert parse_error(await packets.read()).errno == 4151
        finally:
            servers.replica.execute("START SLAVE SQL_THREAD")


async def test_others_from_the_address_are_who_they_say(servers: Pair, tasks: list[str]) -> None:
    who = "SELECT CURRENT_USER(), DATABASE()"
    async with _expecting(servers, tasks, tls=offered()) as proxy:
        for options, found in (
            ({"user": "app"}, ("app@%", "demo")),
            ({"database": None}, ("regular@%", None)),
            ({"user": "nopassword", "password": "", "database": None}, ("nopassword@%", None)),
            ({"ssl_disabled": None, "ssl": {"check_hostname": False}}, ("regular@%", "demo")),
        ):
            assert await _visit(proxy, who, **options) == [found]
            assert tasks == ["log_in"]
            await _become_regular(proxy, tasks)
        for password in ("wrong", ""):
            assert (await refusal(proxy, user="regular", password=password, ssl_disabled=True))[0] == 1045
            await _become_regular(proxy, tasks)


async def test_log_in_that_was_listened_to_cannot_be_repeated(servers: Pair, tasks: list[str]) -> None:
    async with _expecting(servers, tasks) as proxy:
        async with _greeted(proxy) as (packets, heard):
            await packets.send_raw(heard)
            assert (await packets.read())[0] == 0
            await packets.command(b"\x01")
        await _until(lambda: not proxy.listener.statistics.sessions)
        async with _greeted(proxy) as (packets, _):
            assert tasks == []
            await packets.send_raw(heard)
            assert parse_error(await packets.read()).errno == 1045


@pytest.mark.parametrize("behind", [b"", packet(b"\x03SELECT 7", 0)], ids=["in pieces", "with a command"])
async def test_log_in_may_come_in_any_way(servers: Pair, tasks: list[str], behind: bytes) -> None:
    async with _expecting(servers, tasks) as proxy, _greeted(proxy) as (packets, log_in):
        if not behind:
            await packets.send_raw(log_in[:9])
            await _until(lambda: tasks)
        await packets.send_raw(log_in + behind if behind else log_in[9:])
        assert (await packets.read())[0] == 0
        if behind:
            assert [await packets.read() for _ in range(4)][-1] == b"\x017"


async def test_client_that_only_connects_costs_no_connection(servers: Pair, tasks: list[str]) -> None:
    ids = "SELECT id FROM information_schema.processlist WHERE user = 'regular'"
    async with _expecting(servers, tasks) as proxy:
        before = servers.replica.execute(ids)
        async with _greeted(proxy):
            pass
        await _until(lambda: not proxy.listener.statistics.sessions)
        assert proxy.listener._admission.addresses == 0
        await _become_regular(proxy, tasks)
        assert set(before) >= set(servers.replica.execute(ids))


@pytest.mark.parametrize("limit", ["MAX_CONNECTIONS_PER_HOUR 100", "MAX_USER_CONNECTIONS 10"])
async def test_account_with_a_limit_is_never_expected(servers: Pair, tasks: list[str], limit: str) -> None:
    servers.create_account("regular", f"WITH {limit}")
    async with cluster(servers) as proxy:
        for _ in range(5):
            await _visit(proxy, READ)
        assert tasks == ["log_in"] * 5


async def test_global_variables_of_now_hold(servers: Pair, tasks: list[str]) -> None:
    async with _expecting(servers, tasks) as proxy:
        servers.replica.execute("SET GLOBAL sql_mode = 'NO_BACKSLASH_ESCAPES', default_week_format = 5")
        try:
            found = await _visit(proxy, r"SELECT '\', @@default_week_format, ';'")
            assert (found, tasks) == ([("\\", 5, ";")], ["session"])
            servers.replica.execute("SET GLOBAL init_connect = 'SET default_week_format = 3'")
            assert await _visit(proxy, "SELECT @@default_week_format") == [(3,)]
        finally:
            names = ("sql_mode", "default_week_format", "init_connect")
            servers.replica.execute(*(f"SET GLOBAL {name} = DEFAULT" for name in names))


async def test_expired_password_has_to_be_changed(servers: Pair, tasks: list[str]) -> None:
    async with _expecting(servers, tasks) as proxy:
        servers.change("ALTER USER regular@'%' PASSWORD EXPIRE")
        with await _connect(proxy) as connection:
            with pytest.raises(pymysql.err.OperationalError, match="1820"):
                await proxy.run(rows, connection, READ)
            await proxy.run(rows, connection, "SET PASSWORD = PASSWORD('another')")
            assert await proxy.run(rows, connection, READ) == [("one",)]


async def test_statement_of_a_young_session_is_listed_and_killed(
    servers: Pair, tasks: list[str], leads: bool
) -> None:
    endless = "SELECT BENCHMARK(1000000000000, MD5('a'))"
    async with _expecting(servers, tasks, "SELECT BENCHMARK(1, MD5('a'))", leads=leads) as proxy:
        server = servers.primary if leads else servers.replica
        victim = await _connect(proxy)

        async def ask() -> None:
            with pytest.raises(pymysql.err.OperationalError, match=r"2013|1927"):
                await proxy.run(rows, victim, endless)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(ask)
            running = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'SELECT BENCHMARK%'"
            await _until(lambda: server.execute(running))
            assert tasks == []
            listed = {row["Id"]: row["Info"] for row in await proxy.sessions()}
            assert listed[str(victim.thread_id())] == endless
            await _visit(proxy, f"KILL {victim.thread_id()}")
        victim.close()


async def test_newcomer_gets_its_task_after_a_moment(
    servers: Pair, tasks: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    async with _expecting(servers, tasks) as proxy, trio.open_nursery() as nursery:
        connection = await _connect(proxy)
        await _become_regular(proxy, tasks)
        async with _greeted(proxy) as (packets, log_in):
            monkeypatch.setattr(newcomers, "YOUNG_SECONDS", 0.01)
            nursery.start_soon(proxy.listener._newcomers.run)
            await _until(lambda: sorted(tasks) == ["log_in", "session"])
            await packets.send_raw(log_in)
            assert (await packets.read())[0] == 0
        with connection:
            assert await proxy.run(rows, connection, READ) == [("one",)]
        nursery.cancel_scope.cancel()


async def test_newcomers_end_with_the_proxy(servers: Pair, tasks: list[str]) -> None:
    async with _expecting(servers, tasks) as proxy:
        connection = await _connect(proxy)
        assert tasks == []
    assert proxy.listener.statistics.sessions == 0
    with pytest.raises(pymysql.err.OperationalError):
        rows(connection, READ)


async def test_no_connection_is_reused_where_that_is_switched_off(servers: Pair, tasks: list[str]) -> None:
    async with cluster(servers, reuse_connections=False) as proxy:
        for _ in range(4):
            await _visit(proxy, READ, WRITE)
        assert (tasks, len(proxy.leader_streams)) == (["log_in"] * 4, 4)
        assert proxy.listener.statistics.reused_connections == 0


async def test_regular_that_stays_away_is_forgotten(
    servers: Pair, tasks: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    async with _expecting(servers, tasks) as proxy:
        known = proxy.listener._worker.regulars
        known.forget_old()
        assert known.expected("127.0.0.1") is not None
        monkeypatch.setattr(regulars, "REMEMBERED_SECONDS", -3600)
        known.forget_old()
        assert known.expected("127.0.0.1") is None


async def test_task_may_take_over_at_any_moment(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, leads: bool
) -> None:
    monkeypatch.setattr(newcomers, "YOUNG_SECONDS", 0.002)
    now = "HOUR(FROM_UNIXTIME(86400))"

    def visits(number: int) -> None:
        choices = random.Random(number)
        for _ in range(30):
            hours = choices.choice((1, 1, 1, 2))
            with (
                proxy.connect(user="regular", ssl_disabled=True) as connection,
                connection.cursor() as cursor,
            ):
                cursor.execute(f"SET time_zone = '+0{hours}:00'")
                if choices.random() < 0.6:
                    cursor.execute(f"INSERT INTO t (v) VALUES ({now})")
                    assert rows(connection, f"SELECT v FROM t WHERE id = {cursor.lastrowid}") == [
                        (str(hours),)
                    ]
                assert rows(connection, f"SELECT {now}") == [(hours,)]

    async with cluster(servers, leads=leads) as proxy:
        async with trio.open_nursery() as nursery:
            for number in range(4):
                nursery.start_soon(proxy.run, visits, number)
        statistics = proxy.listener.statistics
        await _until(lambda: not statistics.sessions)
        assert (statistics.sessions_failed, statistics.log_ins_failed) == (0, 0)


async def test_connections_of_another_kind_of_client_make_room(
    servers: Pair, tasks: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(spare_connections, "MOST_LOCAL", 1)
    async with cluster(servers) as proxy:
        await _visit(proxy, READ, client_flag=pymysql.constants.CLIENT.FOUND_ROWS)
        await _become_regular(proxy, tasks)
        assert tasks == []
