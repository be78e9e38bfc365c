"""SET profiling: the session's own statements, and no other, wherever they would run otherwise."""

from typing import Any

import pytest

from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows
from wolfscale.mysql.constants import Command

STATEMENTS = (
    "SELECT v FROM t WHERE id = 1",
    "SET @a = (SELECT COUNT(*) FROM t)",
    "SET sql_mode = CONCAT(@@sql_mode, '')",
    "INSERT INTO t (v) VALUES ('profiled') RETURNING v",
    "CREATE OR REPLACE TABLE profiled (a INT)",
    "ALTER TABLE profiled ADD b INT DEFAULT 1",
    "DROP TABLE profiled",
    "DELETE FROM t WHERE v = 'profiled'",
    "SET profiling = 0",
    "SELECT 'not profiled'",
    "SET profiling = ON",
    "SELECT v FROM t WHERE id = 2",
)


def _profiles(connection: Any) -> list[Any]:
    rows(connection, "SET profiling = 1")
    for statement in STATEMENTS:
        rows(connection, statement)
    listed = [(row[0], row[2]) for row in rows(connection, "SHOW PROFILES")]
    last = rows(connection, "SHOW PROFILE")
    first = rows(connection, "SELECT DISTINCT QUERY_ID FROM information_schema.PROFILING WHERE QUERY_ID = 1")
    return [listed, bool(last), first]


@pytest.mark.mariadb
async def test_profiles_are_those_of_a_server_without_a_proxy(servers: Pair) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with servers.primary.pymysql(user="app", password=PASSWORD, database="demo", tcp=True) as direct:
                expected = _profiles(direct)
            assert len(expected[0]) > 5
            with proxy.connect() as connection:
                rows(connection, "SET sql_warnings = 0")
                assert _profiles(connection) == expected
                connection._execute_command(Command.RESET_CONNECTION, b"")
                connection._read_ok_packet()
                assert rows(connection, "SELECT @@profiling FROM t WHERE id = 1 FOR UPDATE") == [(0,)]

        await proxy.run(client)
