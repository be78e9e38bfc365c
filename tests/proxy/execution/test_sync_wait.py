"""A session's reads are `strong` while MariaDB's `wsrep_sync_wait` covers reads."""

import struct

import pymysql
import pytest
from pymysql.constants import CLIENT, COMMAND

from tests.support.proxy.pair import PASSWORD, Cluster, Pair, cluster, rows
from tests.support.waiting import until
from wolfscale.proxy.backend import connection as backend_connection
from wolfscale.proxy.backend import pool
from wolfscale.proxy.backend.tracked_variables import setup_statement

pytestmark = pytest.mark.mariadb

COUNT = "SELECT COUNT(*) FROM t"
RESET_CONNECTION = 0x1F
WAYS = (
    "SET wsrep_sync_wait = {}",
    "SET @@wsrep_sync_wait = {}",
    "SET NAMES utf8mb4, @@local.WSREP_SYNC_WAIT := 6 + {}",
    "SET @mask = {}; SET wsrep_sync_wait = @mask",
    "SET wsrep_sync_wait = 8 * {}",
    "/*!50000 SET wsrep_sync_wait = {} */",
    "EXECUTE IMMEDIATE 'SET wsrep_sync_wait = ?' USING {}",
    "CALL reported({})",
    "CALL unreported({})",
    "SET time_zone = '+01:00'; CALL reported({})",
)


def is_confirmed(proxy: Cluster, connection, sql: str = COUNT) -> bool:
    proxy.confirmed, before = 1, proxy.positions_asked
    assert rows(connection, sql) == [(3,)]
    return proxy.positions_asked > before


def reset(connection) -> None:
    connection._execute_command(RESET_CONNECTION, b"")
    connection._read_ok_packet()


def change_user(connection) -> None:
    proof = pymysql._auth.scramble_native_password(PASSWORD.encode(), connection.salt)
    login = connection.user + b"\0\x14" + proof + b"demo\0" + struct.pack("<H", 45)
    connection._execute_command(COMMAND.COM_CHANGE_USER, login + b"mysql_native_password\0\0")
    if (response := connection._read_packet()).is_auth_switch_request():
        response.read_uint8()
        connection._process_auth(response.read_string(), response)


@pytest.mark.parametrize("first", ["DO 0", "SET session_track_system_variables = ''"])
@pytest.mark.parametrize("leads", [False, True])
async def test_mask_is_honoured_however_it_is_set(servers: Pair, first: str, leads: bool) -> None:
    servers.change(
        "CREATE OR REPLACE PROCEDURE demo.reported(mask INT) SET wsrep_sync_wait = mask",
        "CREATE OR REPLACE PROCEDURE demo.unreported(mask INT) SET @@wsrep_sync_wait = mask",
    )
    has_old_name = servers.primary.execute("SHOW VARIABLES LIKE 'wsrep_causal_reads'")
    async with cluster(servers, leads=leads) as proxy:

        def client() -> None:
            for way in (*WAYS, *["SET wsrep_causal_reads = {}"] * len(has_old_name)):
                with proxy.connect(client_flag=CLIENT.MULTI_STATEMENTS) as connection:
                    rows(connection, first)
                    for bit in (1, 0, 1):
                        rows(connection, way.format(bit))
                        assert ("strong" in rows(connection, f"WOLFSCALE EXPLAIN {COUNT}")[0]) == bit, way

        await proxy.run(client)


async def test_mask_yields_only_to_a_hint_and_to_the_level_leader(servers: Pair) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                rows(connection, "SET wsrep_sync_wait = 16")
                assert [row[1] for row in rows(connection, "SHOW WARNINGS")] == [1292]
                with pytest.raises(pymysql.MySQLError):
                    rows(connection, "SET wsrep_sync_wait = 0, time_zone = 'nowhere'")
                rows(connection, "SET wolfscale_consistency = 'eventual'")
                assert is_confirmed(proxy, connection)
                assert not is_confirmed(proxy, connection, f"{COUNT} /* wolfscale_consistency = session */")
                rows(connection, "SET wolfscale_consistency = 'leader'")
                assert not is_confirmed(proxy, connection)

        await proxy.run(client)


async def test_mask_of_one_statement_leaves_the_sessions_alone(servers: Pair) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                for bit in (0, 0, 1):
                    rows(connection, f"SET wsrep_sync_wait = {bit}")
                    assert is_confirmed(proxy, connection, f"SET STATEMENT wsrep_sync_wait = 1 FOR {COUNT}")
                    rows(connection, f"SET STATEMENT wsrep_sync_wait = {1 - bit} FOR DO 0")
                    assert is_confirmed(proxy, connection) == bit

        await proxy.run(client)


async def test_mask_outlasts_the_leader(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        with await proxy.run(proxy.connect) as connection:
            await proxy.run(rows, connection, "SET wsrep_sync_wait = (SELECT COUNT(*) FROM t)")
            await proxy.next_term(connection)
            on_leader = "SELECT @@wsrep_sync_wait FROM t LIMIT 1 FOR UPDATE"
            assert await proxy.run(rows, connection, on_leader) == [(3,)]
            assert await proxy.run(is_confirmed, proxy, connection)


async def test_session_begins_with_the_servers_mask_and_returns_to_it(servers: Pair, monkeypatch) -> None:
    monkeypatch.setattr(pool, "LOCAL_SECONDS", 600)
    monkeypatch.setattr(pool, "RESET_SECONDS", 600)
    async with cluster(servers) as proxy:

        def client(bit: int, *ways_back) -> None:
            with proxy.connect() as connection:
                assert is_confirmed(proxy, connection) == bit
                for go_back in ways_back:
                    rows(connection, f"SET wsrep_sync_wait = {1 - bit}")
                    go_back(connection)
                    assert is_confirmed(proxy, connection) == bit

        async def is_pooled(bit: int) -> bool:
            before = proxy.listener._worker.pool.taken
            await proxy.run(client, bit)
            return proxy.listener._worker.pool.taken > before

        def set_globally(bit: int) -> None:
            for server in (servers.primary, servers.replica):
                server.execute(f"SET GLOBAL wsrep_sync_wait = {bit}")

        try:
            for bit in (0, 1, 0):
                set_globally(bit)
                await until(lambda bit=bit: is_pooled(bit), "a login on a pooled connection")
            for bit in (0, 1):
                set_globally(bit)
                await proxy.run(
                    client, bit, reset, change_user, lambda each: rows(each, "SET wsrep_sync_wait = DEFAULT")
                )
        finally:
            set_globally(0)


async def test_server_built_without_galera_serves_sessions(servers: Pair, monkeypatch) -> None:
    def with_unknown_name(*arguments, **options) -> bytes:
        return setup_statement(*arguments, **options).replace(b"wsrep_", b"absent_")

    monkeypatch.setattr(backend_connection, "setup_statement", with_unknown_name)
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                assert rows(connection, "SHOW WARNINGS") == []
                rows(connection, "DELETE FROM t LIMIT 1")
                assert rows(connection, COUNT) == [(2,)]

        await proxy.run(client)
