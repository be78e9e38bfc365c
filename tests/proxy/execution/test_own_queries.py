"""No session variable changes what the proxy learns from its own queries."""

from collections.abc import Iterator
from typing import Any

import pymysql
import pytest

from tests.support.proxy.pair import Cluster, Pair, cluster, rows
from tests.support.waiting import until
from wolfscale.proxy.session import held_connections

pytestmark = pytest.mark.mariadb

SETTINGS = (
    "sql_select_limit = 0",
    "character_set_results = utf16",
    "character_set_results = NULL",
    "character_set_connection = utf16",
    "max_join_size = 1",
    "sql_mode = 'ORACLE,EMPTY_STRING_IS_NULL'",
    "sql_buffer_result = 1",
)
STATEMENTS = (
    "UPDATE t SET v = 'changed' WHERE id = 1",
    "DO @a := ROW_COUNT() + 1",
    "SET insert_id = 50, default_week_format = 1 + 1",
    "INSERT INTO t (v) VALUES (@a)",
    "DO GET_LOCK('own', 0)",
    "DO RELEASE_LOCK('own')",
    "CALL counts()",
    "SELECT 1 FROM t WHERE id = 2 LIMIT 1",
    "SET @b = FOUND_ROWS()",
    "SELECT writes() LIMIT 1",
    "EXECUTE IMMEDIATE 'SET @c = 3'",
    "BEGIN",
    "DROP TABLE no_such_table",
    "ROLLBACK",
    "DELETE FROM t WHERE id = 0",
)
STATE = "SELECT {} LIMIT 1".format(
    ", ".join(
        f"CAST({value} AS BINARY)"
        for value in ("@a", "@b", "@c", "@counted", "LAST_INSERT_ID()", "@@default_week_format")
    )
)


@pytest.fixture(autouse=True)
def _programs(servers: Pair, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(held_connections, "MIN_IDLE_SECONDS", 0.0)
    servers.change(
        "CREATE OR REPLACE PROCEDURE demo.counts() SET @counted = 7",
        "CREATE OR REPLACE FUNCTION demo.writes() RETURNS INT "
        "BEGIN UPDATE demo.t SET v = UUID() WHERE id = 3; RETURN 1; END",
    )
    yield
    servers.fill()


def _error(connection: Any, sql: str) -> int:
    """Run a statement without reading its values, which PyMySQL cannot in every character set."""
    try:
        rows(connection, sql)
    except pymysql.Error as error:
        return int(error.args[0])
    return 0


def _connect(proxy: Cluster, setting: str, **options: Any) -> Any:
    connection = proxy.connect(conv={}, use_unicode=False, charset="latin1", **options)
    rows(connection, f"SET {setting}")
    return connection


@pytest.mark.parametrize("setting", SETTINGS)
async def test_session_outlives_its_connections_under_any_setting(servers: Pair, setting: str) -> None:
    def run(connection: Any) -> list[int]:
        return [_error(connection, sql) for sql in STATEMENTS]

    async with cluster(servers, server_connections=0.5) as proxy:
        with await proxy.run(lambda: _connect(proxy, setting, port=servers.primary.port)) as plain:
            expected = await proxy.run(run, plain), await proxy.run(rows, plain, STATE)
        servers.change("DELETE FROM demo.t WHERE id > 3", "UPDATE demo.t SET v = 'one' WHERE id = 1")
        statistics = proxy.listener.statistics
        with await proxy.run(_connect, proxy, setting) as proxied:
            errors = await proxy.run(run, proxied)
            await proxy.until_sessions(lambda found: not found[0]["Leader_id"])
            assert (errors, await proxy.run(rows, proxied, STATE)) == expected
            # SQL that is built may have used a sequence, so from here on the session keeps its connections.
            await proxy.run(rows, proxied, "EXECUTE IMMEDIATE CONCAT('SET @c = ', '3')")
            await proxy.switch_over()
            assert await proxy.run(rows, proxied, STATE) == expected[1]
        await until(lambda: not statistics.sessions)
        assert statistics.sessions_failed == 0


@pytest.mark.parametrize("setting", SETTINGS)
async def test_no_setting_lets_a_refused_statement_pass(servers: Pair, setting: str) -> None:
    servers.change("CREATE TABLE demo.keyless (v INT)", "INSERT INTO demo.keyless VALUES (1), (2)")

    def client() -> list[int]:
        with _connect(proxy, f"{setting}, div_precision_increment = 9") as connection:
            return [
                _error(connection, "EXECUTE IMMEDIATE CONCAT('SET sql_log_bin', ' = 0')"),
                _error(connection, "ALTER TABLE keyless ADD id INT AUTO_INCREMENT PRIMARY KEY"),
                _error(connection, "ALTER TABLE t ADD third DECIMAL(20, 10) DEFAULT (1 / 3)"),
            ]

    async with cluster(servers) as proxy:
        assert await proxy.run(client) == [1227, 1235, 1235]
        assert proxy.listener.statistics.programs_cut_loose == 0
