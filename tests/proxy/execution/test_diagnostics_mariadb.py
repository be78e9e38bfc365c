"""What is asked about earlier statements has a plain server's response, whichever server ran them."""

import random
from typing import Any

import pymysql
import pytest

from tests.support.differential.client import Client
from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.rules.diagnostics import keeps_found_rows, keeps_warnings

pytestmark = pytest.mark.mariadb

SEQUENCES, LONGEST = 60, 12
ROWS = "INSERT INTO t VALUES (1, 'one'), (2, 'two'), (3, 'three')"
STATEMENTS = (
    "SELECT * FROM t ORDER BY id",
    "SELECT * FROM t WHERE id = 99",
    "SELECT v + 1 FROM t ORDER BY id",
    "SELECT SQL_CALC_FOUND_ROWS id FROM t ORDER BY id LIMIT 1",
    "SELECT 1",
    "SELECT 1 / 0",
    "SELECT nothing FROM t",
    "SHOW TABLES",
    "SHOW CREATE TABLE t",
    "DESCRIBE t",
    "INSERT INTO t (v) VALUES ('a'), ('b')",
    "INSERT IGNORE INTO t (v) VALUES (REPEAT('x', 200))",
    "INSERT INTO t (v) SELECT v FROM t WHERE id < 3",
    "INSERT INTO nowhere VALUES (1)",
    "UPDATE t SET v = 'same' WHERE id = 1",
    "DELETE FROM t WHERE id > 2",
    "DROP TABLE IF EXISTS nothing",
    "CALL warns()",
    "SELECC 1",
    "SET @a = 1 + 1",
    "SET nothing = 1",
    "USE {schema}",
    "BEGIN",
    "COMMIT",
    "DO 1",
)
QUERIES = (
    "SELECT FOUND_ROWS()",
    "SELECT ROW_COUNT()",
    "SELECT @@warning_count",
    "SELECT @@error_count, @@warning_count, ROW_COUNT(), FOUND_ROWS()",
    "SELECT FOUND_ROWS(), COUNT(*) FROM t",
    "SELECT ROW_COUNT(), @@identity, @@warning_count",
    "SHOW WARNINGS",
    "SHOW ERRORS",
    "SHOW COUNT(*) WARNINGS",
    "GET DIAGNOSTICS @n = NUMBER, @r = ROW_COUNT",
    "SELECT @n, @r",
    "GET DIAGNOSTICS CONDITION 1 @m = MESSAGE_TEXT",
    "SELECT @m",
    "SELECT LAST_INSERT_ID(), @@last_insert_id, @@insert_id",
    "INSERT INTO t (v) VALUES (CONCAT_WS(',', FOUND_ROWS(), ROW_COUNT(), @@warning_count))",
)


def _response(connection: Any, sql: str) -> object:
    try:
        return rows(connection, sql)
    except pymysql.err.MySQLError as error:
        return error.args


def _connect(port: int, schema: str) -> Any:
    return pymysql.connect(
        host="127.0.0.1", port=port, user="app", password=PASSWORD, database=schema, ssl_disabled=True
    )


def _compare(ports: tuple[int, int]) -> None:
    """Run the same on a server itself and through the proxy, each in a schema of the same kind."""
    chance = random.Random(3)
    for _ in range(SEQUENCES):
        plain, proxied = (
            _connect(port, schema) for port, schema in zip(ports, ("told_one", "told_two"), strict=True)
        )
        done: list[str] = []
        for sql in ("SELECT 1", "DELETE FROM t", ROWS, "COMMIT"):
            for connection in (plain, proxied):
                rows(connection, sql)
        for _ in range(chance.randint(2, LONGEST)):
            sql = chance.choice(chance.choice((STATEMENTS, QUERIES)))
            done.append(sql)
            expected = _response(plain, sql.format(schema="told_one"))
            found = _response(proxied, sql.format(schema="told_two"))
            assert str(found).replace("told_two", "told_one") == str(expected), done
        for connection in (plain, proxied):
            connection.rollback()
            connection.close()


async def test_responses_about_earlier_statements_are_a_plain_servers(servers: Pair) -> None:
    for schema in ("told_one", "told_two"):
        servers.primary.execute(
            f"CREATE OR REPLACE DATABASE {schema}",
            f"USE {schema}",
            "CREATE TABLE t (id INT PRIMARY KEY AUTO_INCREMENT, v VARCHAR(100))",
            "CREATE PROCEDURE warns() BEGIN SELECT COUNT(*) FROM t; "
            "SIGNAL SQLSTATE '01000' SET MESSAGE_TEXT = 'careful'; END",
        )
    servers.catch_up()
    async with cluster(servers) as proxy:
        await proxy.run(_compare, (servers.primary.port, proxy.address[1]))


async def test_command_for_another_schema_leaves_what_the_leader_has_warned_of(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        connection = await proxy.run(lambda: proxy.connect(autocommit=True))
        with pytest.raises(pymysql.err.MySQLError):
            await proxy.run(rows, connection, "EXECUTE nothing")
        await proxy.run(connection.select_db, "mysql")
        [(_, errno, _)] = await proxy.run(rows, connection, "SHOW WARNINGS")
        assert errno == Errno.UNKNOWN_STMT_HANDLER
        connection.close()


async def test_servers_are_asked_nothing_for_a_session_that_does_not_ask(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    statements = ("SELECT v + 0 FROM t WHERE id = 1", "UPDATE t SET v = CONCAT(v, 'x') WHERE id = 1")
    async with cluster(servers) as proxy:
        connection = await proxy.run(proxy.connect)
        for sql in statements:
            await proxy.run(rows, connection, sql)
        monkeypatch.delattr(BackendConnection, "run")
        for sql in statements * 3:
            await proxy.run(rows, connection, sql)
        monkeypatch.undo()
        connection.close()


MARK = " UNION ALL ".join(
    ["SELECT 'a' + 0 FROM t WHERE id = 1", "SELECT 'b' + 0", "SELECT 'c' + 0", *["SELECT 4"] * 50]
)
"""It finds 53 rows, and leaves three warnings."""
RULES = (
    *("SELECT 1", "SELECT * FROM t", "SELECT EXTRACT(DAY FROM NOW())", "SELECT 1 FROM dual"),
    *("(SELECT 1 FROM t)", "SELECT (SELECT MIN(id) FROM t)", "VALUES (1)", "WITH x AS (SELECT 1) SELECT 1"),
    *("SHOW TABLES", "SHOW GRANTS", "SHOW CREATE TABLE t", "SHOW CREATE DATABASE demo", "SHOW WARNINGS"),
    *("SHOW COUNT(*) WARNINGS", "SHOW VARIABLES LIKE 'sql_mode'", "SHOW PRIVILEGES", "DESCRIBE t"),
    *("EXPLAIN SELECT 1", "EXPLAIN SELECT * FROM t", "EXPLAIN UPDATE t SET v = 1", "ANALYZE TABLE t"),
    *("INSERT INTO t (v) VALUES (1)", "INSERT INTO t (v) SELECT v FROM t WHERE id = 1"),
    *("INSERT INTO t (v) VALUES (1) RETURNING id", "DELETE FROM t WHERE id > 3"),
    *("SET @a = 1", "SET @a = (SELECT MIN(id) FROM t)", "DO 1", "USE demo", "BEGIN", "SAVEPOINT a", "COMMIT"),
    *("CREATE TABLE kept (i INT)", "CREATE OR REPLACE TABLE kept SELECT * FROM t", "TRUNCATE kept"),
    *("ALTER TABLE kept ADD j INT", "DROP TABLE kept", "CREATE DATABASE kept", "DROP DATABASE kept"),
    *("CREATE VIEW kept AS SELECT 1", "DROP VIEW kept", "CREATE USER kept", "DROP USER kept"),
    *("LOCK TABLES t READ", "UNLOCK TABLES", "FLUSH STATUS", "HANDLER t OPEN", "HANDLER t CLOSE"),
    *("PREPARE s FROM 'SELECT 1'", "DEALLOCATE PREPARE s", "HELP 'select'"),
    *("CREATE SEQUENCE kept", "SELECT NEXTVAL(kept)", "DROP SEQUENCE kept"),
)


def test_which_responses_a_statement_leaves_to_the_one_before(servers: Pair) -> None:
    connection = _connect(servers.primary.port or 0, "demo")
    for sql in RULES:
        rows(connection, MARK)
        rows(connection, sql)
        [(found_rows, warnings)] = rows(connection, "SELECT FOUND_ROWS(), @@warning_count")
        tokens = tokenize(sql, LexerMode()).tokens
        assert (keeps_found_rows(tokens), keeps_warnings(tokens)) == (found_rows == 53, warnings == 3), sql
    connection.close()


@pytest.mark.parametrize("capabilities", [OLD_CLIENT, MODERN_CLIENT])
async def test_diagnostics_of_the_other_server_have_the_flags_of_the_session(
    servers: Pair, capabilities: int
) -> None:
    reads = ("SELECT v + 1 FROM t", "SELECT v + 1 FROM t FOR UPDATE")
    changes = ("BEGIN", "SET autocommit = 0", "START TRANSACTION READ ONLY", "COMMIT AND CHAIN")
    queries = ("SHOW WARNINGS", "SELECT @@warning_count", "GET DIAGNOSTICS @n = NUMBER", "SHOW ERRORS")

    async def flags(port: int, *statements: str) -> list[tuple[str, int, int]]:
        login = {"user": "app", "password": PASSWORD, "host": "127.0.0.1", "database": "demo"}
        async with await Connection.connect(**login, port=port, capabilities=capabilities) as connection:
            client = Client(connection)
            return [
                (sql, result.status, result.status_before_rows)
                for sql in statements
                for result in await client.run(sql, binary=sql == "SHOW ERRORS")
            ]

    async with cluster(servers) as proxy:
        for read in reads:
            for change in changes:
                script = (read, "COMMIT", change, *queries, "COMMIT", *queries)
                assert await flags(proxy.address[1], *script) == await flags(servers.primary.port, *script)
