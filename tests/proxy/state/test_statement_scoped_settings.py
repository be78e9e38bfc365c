"""SET STATEMENT, whose values MariaDB tells as those of the session: they hold for the statement only."""

import functools
from decimal import Decimal

import pymysql
import pytest
import trio
from pymysql.constants import CLIENT

from tests.support.proxy.pair import Cluster, Pair, cluster, rows, told_settings
from tests.support.proxy.raw_client import raw_client

pytestmark = pytest.mark.mariadb


def test_fact_28_mariadb_tells_the_value_of_set_statement_and_not_its_end(servers: Pair) -> None:
    with told_settings(servers.primary) as (connection, told):
        told("SET sql_mode = '', session_track_system_variables = 'sql_mode'")
        assert told("SET STATEMENT sql_mode = 'ANSI_QUOTES' FOR DO 1") == {b"sql_mode": b"ANSI_QUOTES"}
        assert told("DO 1") == {}
        assert rows(connection, "SELECT @@sql_mode") == [("",)]


@pytest.mark.parametrize(
    "sql",
    [
        "SET STATEMENT sql_mode = 'ANSI_QUOTES', max_statement_time = 9 FOR DO 1",
        "SET STATEMENT sql_mode = 'ANSI_QUOTES' FOR SELECT 1 FOR UPDATE",
        "/*!50000 SET STATEMENT sql_mode = 'ANSI_QUOTES' FOR DO 1 */",
        "EXECUTE IMMEDIATE 'SET STATEMENT sql_mode = ''ANSI_QUOTES'' FOR DO 1'",
        "SET STATEMENT sql_mode = 'ANSI_QUOTES' FOR DO 1; DO 2",
        "BEGIN NOT ATOMIC SET STATEMENT sql_mode = 'ANSI_QUOTES' FOR DO 1; END",
        "CREATE OR REPLACE TABLE passing SELECT 1 AS i",
    ],
)
@pytest.mark.parametrize("mode", ["PIPES_AS_CONCAT", "ORACLE"])
async def test_session_reads_on_in_its_own_sql_mode(servers: Pair, sql: str, mode: str) -> None:
    def client(proxy: Cluster) -> None:
        with proxy.connect(client_flag=CLIENT.MULTI_STATEMENTS) as connection:
            rows(connection, f"SET sql_mode = {mode}")
            [(before,)] = rows(connection, "SELECT @@sql_mode FOR UPDATE")
            with connection.cursor() as cursor:
                cursor.execute(sql)
                while cursor.nextset():
                    pass
            assert rows(connection, "SELECT @@sql_mode") == [(before,)]
            assert rows(connection, "SELECT @@sql_mode FOR UPDATE") == [(before,)]

    async with cluster(servers) as proxy:
        await proxy.run(client, proxy)


async def test_mode_that_is_set_behind_a_statement_scoped_one_stays(servers: Pair) -> None:
    def client(proxy: Cluster) -> None:
        with proxy.connect(client_flag=CLIENT.MULTI_STATEMENTS) as connection, connection.cursor() as cursor:
            cursor.execute(
                "SET STATEMENT sql_mode = 'ANSI_QUOTES' FOR DO 1; SET sql_mode = 'PIPES_AS_CONCAT'"
            )
            while cursor.nextset():
                pass
            assert rows(connection, "SELECT @@sql_mode") == [("PIPES_AS_CONCAT",)]

    async with cluster(servers) as proxy:
        await proxy.run(client, proxy)


async def test_engine_for_one_statement_is_not_the_next_one_s(servers: Pair) -> None:
    def client(proxy: Cluster) -> None:
        with proxy.connect() as connection:
            rows(connection, "SET STATEMENT default_storage_engine = Aria FOR DO 1")
            rows(connection, "CREATE OR REPLACE TABLE passing (i INT)")
            assert "ENGINE=InnoDB" in rows(connection, "SHOW CREATE TABLE passing")[0][1]

    async with cluster(servers) as proxy:
        await proxy.run(client, proxy)


async def test_prepared_statement_s_settings_end_with_it(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        statement = await client.prepare("SET STATEMENT sql_mode = 'ANSI_QUOTES' FOR DO 1")
        assert (await client.execute(statement))[-1][0] == 0
        response = await client.query("SELECT CONCAT(IF(@@sql_mode LIKE '%ANSI%', 'passing', 'its own'))")
        assert any(b"its own" in packet for packet in response)


async def test_queries_of_the_proxy_s_own_leave_the_sql_mode_alone(servers: Pair) -> None:
    def client(proxy: Cluster) -> None:
        with proxy.connect() as connection:
            rows(connection, "CREATE OR REPLACE TABLE passing (i INT)")
            rows(connection, "SET sql_mode = 'ANSI_QUOTES'")
            rows(connection, "CREATE OR REPLACE TABLE passed LIKE passing")
            rows(connection, "SET default_storage_engine = Aria")
            # Text is still read by it: what is in double quotes is a name.
            with pytest.raises(pymysql.err.MySQLError, match="WolfScale"):
                rows(connection, 'SET "sql_log_bin" = 0')

    async with cluster(servers) as proxy:
        await proxy.run(client, proxy)


async def test_what_a_procedure_sets_holds_on_the_next_leader_and_what_passes_does_not(servers: Pair) -> None:
    servers.primary.execute(
        "CREATE OR REPLACE PROCEDURE demo.sets() BEGIN "
        "SET group_concat_max_len = 5, lc_time_names = 'de_DE', div_precision_increment = 2; "
        "SET STATEMENT default_week_format = 3, auto_increment_increment = 7 FOR DO 1; END"
    )
    servers.catch_up()
    asked = (
        "SELECT @@group_concat_max_len, DAYNAME('2024-01-01'), 1 / 3, "
        "@@default_week_format, @@auto_increment_increment"
    )

    def client(proxy: Cluster) -> None:
        with proxy.connect(autocommit=True) as connection:
            rows(connection, "CALL sets()")
            for term in (2, 3):
                connection.ping()  # what a procedure has set is read behind its response
                trio.from_thread.run_sync(functools.partial(proxy.change, term=term))
                assert rows(connection, asked) == [(5, "Montag", Decimal("0.33"), 0, 1)]

    async with cluster(servers) as proxy:
        await proxy.run(client, proxy)
    servers.primary.execute("DROP PROCEDURE demo.sets")


async def test_checks_that_a_procedure_switches_hold_on_the_next_leader(servers: Pair) -> None:
    servers.primary.execute(
        "CREATE OR REPLACE PROCEDURE demo.switches(value INT) SET foreign_key_checks = value, "
        "unique_checks = value, check_constraint_checks = value, lock_wait_timeout = 70 + value"
    )
    servers.catch_up()
    asked = "SELECT @@foreign_key_checks, @@unique_checks, @@check_constraint_checks, @@lock_wait_timeout"

    def client(proxy: Cluster) -> None:
        with proxy.connect(autocommit=True) as connection:
            for term, statements, checks in (
                (2, ["CALL switches(0)"], 0),
                (3, ["CALL switches(1)"], 1),
                (4, ["SET foreign_key_checks = 0", "CALL switches(1)"], 1),
                (
                    5,
                    ["CALL switches(1)", "SET foreign_key_checks = 0, unique_checks = 0", "CALL switches(0)"],
                    0,
                ),
            ):
                for sql in statements:
                    rows(connection, sql)
                connection.ping()  # what a procedure has set is read behind its response
                trio.from_thread.run_sync(functools.partial(proxy.change, term=term))
                for where in ("", " FOR UPDATE"):
                    assert rows(connection, asked + where) == [(checks, 1, checks, 70 + checks)]

    async with cluster(servers) as proxy:
        await proxy.run(client, proxy)
    servers.primary.execute("DROP PROCEDURE demo.switches")
