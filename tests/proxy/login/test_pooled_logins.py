"""Clients that connect soon after others log in where those were logged in, and find what a new one finds."""

import socket
from collections.abc import Iterator
from typing import Any

import pymysql
import pytest
from msgspec.structs import replace

from tests.support.proxy.logins import command_line, offered, refusal
from tests.support.proxy.pair import PASSWORD, Cluster, Pair, cluster, rows
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT, RawClient, raw_client
from tests.support.waiting import until
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.auth import scramble, sha1_of_password
from wolfscale.mysql.constants import Capability
from wolfscale.mysql.handshake import HandshakeResponse, build_handshake_response, parse_greeting
from wolfscale.mysql.results import Ok, parse_error, parse_ok
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend import pool
from wolfscale.proxy.login import login, recent_accounts

pytestmark = pytest.mark.mariadb

STATE = (
    "SELECT CURRENT_USER(), USER(), DATABASE(), @a, @@autocommit, @@sql_mode, @@time_zone, "
    "@@character_set_client, @@collation_connection, LAST_INSERT_ID(), CURRENT_ROLE(), @@tx_isolation"
)


@pytest.fixture(autouse=True)
def _known_for_long(monkeypatch: pytest.MonkeyPatch, servers: Pair) -> Iterator[None]:
    monkeypatch.setattr(recent_accounts, "KEPT_SECONDS", 600.0)
    monkeypatch.setattr(pool, "LOCAL_SECONDS", 600.0)
    yield
    servers.primary.execute("DROP USER IF EXISTS next@'%'")
    servers.catch_up()


@pytest.fixture
def taken_over(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """Of each login that succeeded, whether it was on another session's connection."""
    found: list[bool] = []
    log_in_pooled, admit = login._log_in_pooled, login._admit
    pooled = []

    async def note_pooled(*arguments: Any) -> Any:
        result = await log_in_pooled(*arguments)
        pooled.extend(result[:1] if result else ())
        return result

    async def note_admitted(client: Any, handshake: Any, connection: Any, *more: Any, **options: Any) -> Any:
        found.append(connection in pooled)
        return await admit(client, handshake, connection, *more, **options)

    monkeypatch.setattr(login, "_log_in_pooled", note_pooled)
    monkeypatch.setattr(login, "_admit", note_admitted)
    return found


@pytest.fixture(params=[False, True], ids=["follower", "leader"])
def leads(request: pytest.FixtureRequest) -> bool:
    return bool(request.param)


def _ask(proxy: Cluster, *statements: str, **options: Any) -> list[tuple[Any, ...]]:
    """What the last statement of a new session gives."""
    with proxy.connect(**options) as connection:
        return [rows(connection, sql) for sql in statements][-1]


async def _until_left(proxy: Cluster) -> None:
    """The last session's connection is there for the next one."""
    pools = proxy.listener._worker.pool
    await until(lambda: any(pools._pooled.values()))


async def test_next_session_finds_nothing_of_the_one_before(
    servers: Pair, taken_over: list[bool], leads: bool
) -> None:
    leave = "SET @a = 1, time_zone = '+05:00', sql_mode = 'ANSI_QUOTES', autocommit = 0"
    async with cluster(servers, leads=leads) as proxy:
        first = await proxy.run(_ask, proxy, STATE)
        for _ in range(3):
            await _until_left(proxy)
            assert await proxy.run(_ask, proxy, STATE) == first
            await _until_left(proxy)
            await proxy.run(_ask, proxy, leave, "SELECT * FROM t", "COMMIT")
        assert taken_over == [False, *[True] * 6]
        # A connection is counted when its session has ended.
        await until(lambda: proxy.listener.statistics.reused_connections >= 6)


@pytest.mark.parametrize("capabilities", [OLD_CLIENT, MODERN_CLIENT], ids=["old", "modern"])
async def test_login_ends_with_the_same_words(
    servers: Pair, taken_over: list[bool], capabilities: int
) -> None:
    """Since 11.4 the first login of a connection also tells variables, and proves MariaDB's certificate."""

    async def log_in() -> tuple[Ok, bytes | None, bytes]:
        stream = NonblockingStream(socket.create_connection(proxy.address))
        packets = PacketStream(stream)
        try:
            greeting = parse_greeting(await packets.read())
            response = HandshakeResponse(
                capabilities=capabilities | Capability.CONNECT_WITH_DB,
                user=b"app",
                auth_response=scramble(sha1_of_password(PASSWORD), greeting.salt),
                database=b"demo",
            )
            await packets.write(build_handshake_response(response))
            ok = parse_ok(await packets.read(), capabilities)
            await packets.command(b"\x03SELECT 1")
            await packets.read()
            await packets.command(b"\x01")
            schema = ok.session_changes.schema
            return replace(ok, info=b"", session_data=b""), schema, greeting.salt
        finally:
            await packets.aclose_forcefully()

    async with cluster(servers) as proxy:
        *first, salt = await log_in()
        await _until_left(proxy)
        *second, another = await log_in()
        assert first == second
        assert salt != another
        assert taken_over == [False, True]


async def test_what_the_account_may_is_looked_at_each_time(servers: Pair, leads: bool) -> None:
    servers.create_account("next")
    async with cluster(servers, leads=leads) as proxy:

        async def refused(*statements: str, **options: Any) -> int:
            """The error after a change, which a session of before has gone well."""
            await proxy.run(lambda: _ask(proxy, "SELECT 1", user="next"))
            await _until_left(proxy)
            if statements:
                servers.change(*statements)
            number, message = await refusal(proxy, **{"user": "next", **options})
            assert "next" in message or number not in (1045, 1044)
            return number

        assert await refused(password="wrong") == 1045
        assert await refused(database="none") == 1044
        assert await refused("ALTER USER next@'%' ACCOUNT LOCK") == 4151
        servers.change("ALTER USER next@'%' ACCOUNT UNLOCK")
        assert await refused("REVOKE ALL ON demo.* FROM next@'%'") == 1044
        servers.create_account("next")
        assert await refused("ALTER USER next@'%' IDENTIFIED BY 'another'") == 1045
        servers.create_account("next")
        assert await refused("ALTER USER next@'%' REQUIRE SSL") == 1045
        servers.create_account("next")
        assert await refused("DROP USER next@'%'") == 1045


@pytest.mark.parametrize(("user", "error"), [("app", 1049), ("next", 1044)])
async def test_unknown_database_fails_no_change_of_user(
    servers: Pair, leads: bool, user: str, error: int
) -> None:
    """MariaDB sleeps for a second after one that fails, and logs the database with each."""
    servers.create_account("next")
    server = servers.primary if leads else servers.replica
    async with cluster(servers, leads=leads) as proxy:
        await proxy.run(lambda: _ask(proxy, "SELECT 1", user=user))
        await _until_left(proxy)
        server.execute("TRUNCATE mysql.general_log", "SET GLOBAL log_output = 'TABLE', general_log = ON")
        try:
            assert (await refusal(proxy, user=user, database="absent"))[0] == error
        finally:
            server.execute("SET GLOBAL general_log = OFF, log_output = DEFAULT")
    [(logged,)] = server.execute("SELECT argument FROM mysql.general_log WHERE command_type = 'Change user'")
    assert "absent" not in logged


async def test_expired_password_has_to_be_changed(servers: Pair, taken_over: list[bool]) -> None:
    servers.create_account("next")

    def client() -> int:
        with proxy.connect(user="next") as connection:
            with pytest.raises(pymysql.err.OperationalError) as caught:
                rows(connection, "SELECT 1")
            rows(connection, "SET PASSWORD = PASSWORD('another')")
            assert rows(connection, "SELECT 1") == [(1,)]
            return int(caught.value.args[0])

    async with cluster(servers) as proxy:
        await proxy.run(lambda: _ask(proxy, "SELECT 1", user="next"))
        await _until_left(proxy)
        servers.change("ALTER USER next@'%' PASSWORD EXPIRE")
        assert await proxy.run(client) == 1820
        assert taken_over == [False, False]


async def test_new_password_is_good_at_once(servers: Pair, taken_over: list[bool]) -> None:
    servers.create_account("next")
    async with cluster(servers) as proxy:
        await proxy.run(lambda: _ask(proxy, "SELECT 1", user="next"))
        await _until_left(proxy)
        servers.change("ALTER USER next@'%' IDENTIFIED BY 'another'")
        found = await proxy.run(lambda: _ask(proxy, "SELECT CURRENT_USER()", user="next", password="another"))
        assert found == [("next@%",)]
        assert taken_over == [False, False]


async def test_init_connect_runs_for_each_session(servers: Pair, taken_over: list[bool], leads: bool) -> None:
    servers.create_account("next")
    server = servers.primary if leads else servers.replica
    async with cluster(servers, leads=leads) as proxy:

        def value() -> Any:
            return _ask(proxy, "SELECT @@default_week_format", user="next")

        assert await proxy.run(value) == [(0,)]
        await _until_left(proxy)
        server.execute("SET GLOBAL init_connect = 'SET default_week_format = 3'")
        try:
            for _ in range(3):
                assert await proxy.run(value) == [(3,)]
            assert taken_over == [False] * 4
        finally:
            server.execute("SET GLOBAL init_connect = DEFAULT")


async def test_global_variables_of_now_hold(servers: Pair, taken_over: list[bool]) -> None:
    async with cluster(servers) as proxy:
        before = await proxy.run(_ask, proxy, "SELECT @@default_week_format")
        await _until_left(proxy)
        servers.replica.execute("SET GLOBAL default_week_format = 5")
        try:
            assert await proxy.run(_ask, proxy, "SELECT @@default_week_format") == [(5,)] != before
            assert taken_over == [False, True]
        finally:
            servers.replica.execute("SET GLOBAL default_week_format = DEFAULT")


async def test_only_connection_that_an_account_may_have_is_free_again(servers: Pair) -> None:
    servers.create_account("next", "WITH MAX_USER_CONNECTIONS 1")

    def two() -> int:
        with proxy.connect(user="next") as connection:
            assert rows(connection, "SELECT 1") == [(1,)]
            with pytest.raises(pymysql.err.OperationalError) as caught:
                proxy.connect(user="next")
            return int(caught.value.args[0])

    async with cluster(servers) as proxy:
        for _ in range(4):
            assert await proxy.run(two) == 1226
            await _until_left(proxy)


async def test_each_session_counts_for_connections_in_an_hour(servers: Pair, taken_over: list[bool]) -> None:
    servers.create_account("next", "WITH MAX_CONNECTIONS_PER_HOUR 3")
    async with cluster(servers) as proxy:
        for _ in range(3):
            assert await proxy.run(lambda: _ask(proxy, "SELECT 1", user="next")) == [(1,)]
            await _until_left(proxy)
        number, message = await refusal(proxy, user="next")
        assert (number, "max_connections_per_hour" in message) == (1226, True)
        assert taken_over == [False, True, True]


async def test_client_under_tls_logs_in_there_too(servers: Pair, taken_over: list[bool]) -> None:
    async with cluster(servers, tls=offered()) as proxy:

        def client() -> list[tuple[Any, ...]]:
            return _ask(proxy, STATE, ssl={"check_hostname": False})

        first = await proxy.run(client)
        await _until_left(proxy)
        assert await proxy.run(client) == first
        await _until_left(proxy)
        assert await proxy.run(lambda: _ask(proxy, STATE, ssl_disabled=True)) == first
        assert taken_over == [False, True, True]


async def test_password_proves_the_certificate_there_too(servers: Pair, taken_over: list[bool]) -> None:
    """Since 11.4 MariaDB's own client takes one that nobody vouches for only then."""
    async with cluster(servers, tls=offered()) as proxy:
        for _ in range(2):
            assert await command_line(proxy, "app", "SELECT 1", "--ssl") == "1\n"
            await _until_left(proxy)
        assert taken_over == [False, True]


async def test_other_plugins_and_clients_are_asked_as_ever(servers: Pair, taken_over: list[bool]) -> None:
    """The proxy has greeted them, and learns only then who they are."""
    async with cluster(servers) as proxy:
        await proxy.run(_ask, proxy, "SELECT 1")
        await _until_left(proxy)
        user = "SELECT CURRENT_USER()"
        assert await command_line(proxy, "modern", user, database="information_schema") == "modern@%\n"
        await proxy.run(_ask, proxy, "SELECT 1")
        await _until_left(proxy)
        without = {"user": "nopassword", "password": "", "database": None}
        assert await proxy.run(lambda: _ask(proxy, user, **without)) == [("nopassword@%",)]
        await proxy.run(_ask, proxy, "SELECT 1")
        await _until_left(proxy)
        old = MODERN_CLIENT & ~Capability.PLUGIN_AUTH & ~Capability.PLUGIN_AUTH_LENENC_CLIENT_DATA
        async with raw_client(proxy, old) as client:
            assert await _works(client)
        assert taken_over.count(True) == 2


async def _works(client: RawClient) -> bool:
    response = await client.query("SELECT 1")
    return response[0][:1] != b"\xff" or bool(parse_error(response[0]).message == "")


@pytest.mark.parametrize(
    "held",
    [
        ("SET autocommit = 0", "SELECT * FROM t"),
        ("BEGIN", "UPDATE t SET v = v"),
        ("LOCK TABLES t WRITE",),
        ("HANDLER t OPEN",),
        ("SELECT GET_LOCK('held', 0)",),
    ],
    ids=lambda held: str(held[0]),
)
async def test_nothing_is_held_after_the_session(servers: Pair, leads: bool, held: tuple[str, ...]) -> None:
    async with cluster(servers, leads=leads) as proxy:
        for _ in range(3):
            await proxy.run(_ask, proxy, *held)
            take = "SET STATEMENT lock_wait_timeout = 30 FOR ALTER TABLE t FORCE"
            assert await proxy.run(_ask, proxy, take, "SELECT GET_LOCK('held', 30)") == [(1,)]


async def test_server_that_was_restarted_is_connected_to_anew(servers: Pair, taken_over: list[bool]) -> None:
    async with cluster(servers) as proxy:
        await proxy.run(_ask, proxy, "SELECT 1")
        await _until_left(proxy)
        for [id] in servers.replica.execute(
            "SELECT ID FROM information_schema.processlist WHERE USER = 'app'"
        ):
            servers.replica.execute(f"KILL {id}")
        assert await proxy.run(_ask, proxy, "SELECT 1") == [(1,)]
        assert taken_over == [False, False]
