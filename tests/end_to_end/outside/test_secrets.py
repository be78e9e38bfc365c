"""Only the leader's own binlog has the values of statements, and only a replica's account can ask for it."""

import pymysql
import pytest
from pymysql.constants import CLIENT

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.prepared import execute
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ServerError
from wolfscale.wal.inspect import iterate_entries
from wolfscale.wal.layout import BASE_NAME

pytestmark = pytest.mark.cluster

SET_UP = (
    "CREATE OR REPLACE TABLE demo.cards (number BLOB)",
    "CREATE OR REPLACE USER agent IDENTIFIED BY 'hidden-password'",
    "GRANT PROCESS, REPLICATION CLIENT, SLAVE MONITOR ON *.* TO agent",
    "GRANT INSERT ON demo.cards TO agent",
    "CREATE OR REPLACE ROLE replicating",
    "GRANT REPLICATION SLAVE ON *.* TO replicating",
    "GRANT replicating TO agent",
    "INSERT INTO demo.cards VALUES (AES_ENCRYPT('hidden-number', 'hidden-key'))",
)
SHOWS = (
    "SHOW BINLOG EVENTS",
    "/*!show*/ /**/ binlog\nevents limit 1",
    "SHOW RELAYLOG '' EVENTS",
    "/* wolfscale_node = local */ SHOW RELAYLOG EVENTS",
    "SET STATEMENT max_statement_time = 9 FOR SHOW BINLOG EVENTS",
    "SELECT 1; SHOW BINLOG EVENTS",
    "INSERT INTO demo.cards VALUES (''); SHOW BINLOG EVENTS",
    "SET @a = 1; SHOW BINLOG EVENTS",
    f"SELECT '{'x' * 200_000}'; SHOW BINLOG EVENTS",
    "SET sql_mode = NO_BACKSLASH_ESCAPES; SELECT '\\'; SHOW BINLOG EVENTS; -- '",
    "PREPARE shown FROM 'SHOW BINLO\\G EVENTS'; EXECUTE shown",
    "EXECUTE IMMEDIATE 'SHOW BIN' 'LOG EVENTS'",
    "EXECUTE IMMEDIATE CONCAT('SHOW BIN', 'LOG EVENTS')",
    "BEGIN NOT ATOMIC SHOW BINLOG EVENTS; END",
    "BEGIN NOT ATOMIC EXECUTE IMMEDIATE CONCAT('SHOW BIN', 'LOG EVENTS'); END",
)


async def test_monitoring_account_reads_no_events_and_the_log_has_no_secret(
    cluster: ClusterUnderTest,
) -> None:
    await cluster.on_writable(SET_UP)
    await cluster.wait_level()
    for number in cluster.numbers:
        login = {
            "host": "127.0.0.1",
            "port": cluster.node(number).mysql_port,
            "user": "agent",
            "password": "hidden-password",
        }

        def run(*statements: str, login: dict = login) -> None:
            with pymysql.connect(**login, autocommit=True, client_flag=CLIENT.MULTI_STATEMENTS) as client:
                for sql in statements:
                    with client.cursor() as cursor:
                        cursor.execute(sql)

        for sql in SHOWS:
            # The proxy relays a statement that it knows without looking at it again.
            run("SET ROLE replicating", sql, sql)
            with pytest.raises(pymysql.err.OperationalError, match="WolfScale does not allow this"):
                run("SHOW MASTER STATUS", sql)
        run("SHOW BINARY LOGS", "SHOW BINLOG STATUS", "EXECUTE IMMEDIATE CONCAT('DO ', 1)")
        async with await Connection.connect(**login) as connection:
            with pytest.raises(ServerError, match="REPLICATION SLAVE"):
                await execute(connection, "SHOW BINLOG EVENTS", ())

        [base] = cluster.node(number).data_dir.glob(f"*/{BASE_NAME}")
        logged = b"".join(entry.data for entry in iterate_entries(base.parent))
        assert b"AES_ENCRYPT(" in logged
        assert b"hidden-" not in logged
