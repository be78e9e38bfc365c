"""An assignment that leaves a refused variable as it is gets the response of a plain MariaDB."""

from typing import Any

import pymysql
import pytest
from pymysql.constants import CLIENT

from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows
from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.present_values import divided_set

pytestmark = pytest.mark.mariadb

UNCHANGED = (
    "SET GLOBAL log_bin_compress = OFF",
    "SET @@global.log_bin_compress := 'off';",
    "SET GLOBAL `log_bin_compress` = 0",
    "SET GLOBAL read_only = FALSE",
    "SET GLOBAL read_only = DEFAULT",
    "SET sql_log_bin = 1",
    "/*!40101 SET @@SESSION.SQL_LOG_BIN = ON */",
    "SET sql_log_bin = @@sql_log_bin",
    "SET sql_log_bin = 'true'",
    "SET sql_log_bin = '1'",
    "SET skip_replication = DEFAULT",
    "SET binlog_format = DEFAULT",
    "SET binlog_format = 2",
    "SET SESSION binlog_format = 'row', GLOBAL binlog_format = ROW",
    "SET GLOBAL default_storage_engine = innodb",
    "SET enforce_storage_engine = NULL",
    "SET old_mode = 'utf8_is_utf8mb3'",
    "SET old_mode = 8",
    "SET GLOBAL init_connect = ''",
    "SET GLOBAL max_binlog_size = 1024 * 1024 * 1024",
    "SET GLOBAL max_binlog_size = 1 << 30",
    "SET GLOBAL max_binlog_size = '1073741824'",
    "SET GLOBAL expire_logs_days = 0",
    "SET GLOBAL log_bin_compress = OFF, read_only = 0",
)
CHANGING = (
    "SET GLOBAL log_bin_compress = ON",
    "SET GLOBAL read_only = 1",
    "SET GLOBAL read_only = 0, sql_log_bin = 0",
    "SET sql_log_bin = 1, sql_log_bin = 0",
    "SET sql_log_bin = @unset",
    "SET sql_log_bin = 1 - 1",
    "SET sql_log_bin = (SELECT 1)",
    "SET sql_log_bin = @one := 1",
    "SET GLOBAL binlog_format = DEFAULT",
    "SET GLOBAL session_track_schema = 0",
    "SET old_mode = ''",
    "SET GLOBAL innodb_buffer_pool_dump_now = OFF",
    "SET GLOBAL slave_of_no_such_name = 0",
    "SET STATEMENT sql_log_bin = 1 FOR DO 1",
    "EXECUTE IMMEDIATE 'SET sql_log_bin = 1'",
    "SET sql_log_bin = 1 --/**/'\n#'\n",
)


def _outcome(connection: Any, sql: str) -> object:
    """Return a query's error, or else the errors that SHOW ERRORS lists after it."""
    rows(connection, "SELECT 1 FROM demo.t LIMIT 1")  # Earlier errors stay until a table is used.
    try:
        with connection.cursor() as cursor:
            cursor.execute(sql)
            while cursor.nextset():
                pass
    except pymysql.MySQLError as error:
        return error.args
    return rows(connection, "SHOW ERRORS")


def _is_refused(connection: Any, sql: str) -> bool:
    return "(1227, " in (outcome := str(_outcome(connection, sql))) and "WolfScale does not" in outcome


def _plain(servers: Pair, user: str) -> Any:
    port = servers.primary.port or 0
    return pymysql.connect(host="127.0.0.1", port=port, user=user, password=PASSWORD, autocommit=None)


def _globals(servers: Pair) -> list[Any]:
    return [server.execute("SHOW GLOBAL VARIABLES") for server in (servers.primary, servers.replica)]


@pytest.mark.parametrize("leads", [False, True])
@pytest.mark.parametrize("user", ["app", "clerk"])
async def test_response_is_that_of_a_plain_server(servers: Pair, user: str, leads: bool) -> None:
    servers.create_account("clerk")
    with _plain(servers, user) as plain:
        expected = {sql: _outcome(plain, sql) for sql in UNCHANGED}
    assert (expected["SET sql_log_bin = 1"] == []) == (user == "app")
    before = _globals(servers)
    async with cluster(servers, leads=leads) as proxy:

        def client() -> None:
            with proxy.connect(user=user) as connection:
                assert {sql: _outcome(connection, sql) for sql in UNCHANGED} == expected
                assert [sql for sql in CHANGING if not _is_refused(connection, sql)] == []

        await proxy.run(client)
    assert _globals(servers) == before
    assert proxy.spread == []


async def test_every_refused_variable_may_be_given_its_value(servers: Pair) -> None:
    assignments = [
        f"SET {scope} {name} = @@{scope}.{name}"
        for scope in ("GLOBAL", "SESSION")
        for (name,) in servers.primary.execute(
            "SELECT variable_name FROM information_schema.system_variables "
            f"WHERE read_only = 'NO' AND {scope}_value IS NOT NULL"
        )
    ]
    refusals = {sql: Classifier().classify(sql.encode(), LexerMode()).refusal for sql in assignments}
    statements = [sql for sql, refusal in refusals.items() if refusal and refusal.is_of_setting]
    assert len(statements) > 100
    before = _globals(servers)
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                assert [sql for sql in statements if _is_refused(connection, sql)] == []

        await proxy.run(client)
    assert _globals(servers) == before


@pytest.mark.parametrize("value", ["f()", "NEXT VALUE FOR s", ".s.nextval", "?", "1 --/**/1", "@a := 1"])
def test_value_that_may_do_more_than_compute_is_sent_to_no_server(value: str) -> None:
    assert divided_set(f"SET sql_log_bin = {value}", LexerMode()) is None


def test_dry_run_assigns_nothing(servers: Pair) -> None:
    divided = divided_set("SET sql_log_bin = 0, GLOBAL read_only = 1", LexerMode())
    assert divided is not None
    with _plain(servers, "app") as plain:
        for mode in ("DEFAULT", "ORACLE"):
            rows(plain, f"SET sql_mode = {mode}")
            with pytest.raises(pymysql.MySQLError, match="1054"):
                rows(plain, divided.dry_run)
            assert rows(plain, "SELECT @@sql_log_bin + 0, @@read_only IN ('0', 'OFF')") == [(1, 1)]


async def test_other_items_of_the_list_keep_their_scopes(servers: Pair) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                rows(
                    connection,
                    "SET NAMES latin1, GLOBAL read_only = 0, long_query_time = 10, @a = 'x', "
                    "SESSION sql_log_bin = 1, lock_wait_timeout = 7, @@div_precision_increment = 5",
                )
                asked = "SELECT @@character_set_client, @a, @@lock_wait_timeout, @@div_precision_increment"
                assert rows(connection, asked) == [("latin1", "x", 7, 5)]
                assert _is_refused(connection, "SET @a = 'y', sql_log_bin = 0")
                assert _is_refused(connection, "SET sql_log_bin = 1, PASSWORD FOR wolfscale = 'x'")
                assert rows(connection, "SELECT @a") == [("x",)]

        await proxy.run(client)
    assert proxy.spread == [(1, ["LONG_QUERY_TIME"], [], "app")]


async def test_no_transaction_begins_without_autocommit(servers: Pair) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect(autocommit=False) as connection:
                rows(connection, "SET sql_log_bin = 1")
                assert rows(connection, "SELECT @@in_transaction") == [(0,)]

        await proxy.run(client)


async def test_open_transaction_goes_on(servers: Pair) -> None:
    def outcomes(connection: Any) -> list[object]:
        statements = (
            "BEGIN",
            "INSERT INTO demo.t (v) VALUES ('undone')",
            "SET GLOBAL log_bin_compress = OFF",
        )
        seen = [_outcome(connection, sql) for sql in (*statements, "SET binlog_format = ROW")]
        count = "SELECT COUNT(*) FROM demo.t WHERE v = 'undone'"
        return [*seen, *(rows(connection, sql) for sql in (count, "ROLLBACK", count))]

    with _plain(servers, "app") as plain:
        expected = outcomes(plain)
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                assert outcomes(connection) == expected

        await proxy.run(client)


async def test_query_of_several_statements_runs_unless_one_is_refused(servers: Pair) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect(client_flag=CLIENT.MULTI_STATEMENTS) as connection:
                assert _outcome(connection, "SET @a = 1; SET GLOBAL log_bin_compress = OFF; SET @b = 1") == []
                for refused in ("SET sql_log_bin = 0", "STOP SLAVE"):
                    assert _is_refused(connection, f"SET @b = 2; SET sql_log_bin = 1; {refused}")
                assert _is_refused(connection, "SET @a = 0; SET sql_log_bin = @a; SET @b = 3")
                assert rows(connection, "SELECT @b, @@sql_log_bin") == [(1, 1)]
            with proxy.connect() as connection:
                assert _is_refused(connection, "SET sql_log_bin = 1; SET @b = 1")

        await proxy.run(client)
