"""`unique_checks` stays on, so that InnoDB keeps the rows that the binary log has."""

from contextlib import suppress

import pymysql
import pytest

from tests.support.proxy.pair import Pair, cluster, rows
from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.rewrites.fixed_variables import with_fixed_variables
from wolfscale.proxy.rules.long_statements import shortened

MODE = LexerMode()
DATA = "INSERT INTO t VALUES " + "(1, 'one'), " * 1000


async def rewritten(text: str) -> str:
    sql = text.encode()
    return with_fixed_variables(sql, await shortened(sql, MODE, ""), MODE, "").decode()


@pytest.mark.parametrize(("old", "new"), [("0", "1"), ("off", "1"), ("IF(?, 0, @a)", "1 OR (IF(?, 0, @a))")])
@pytest.mark.parametrize(
    "sql",
    [
        "SET unique_checks={0}",
        "SET CHARACTER SET utf8, @@session.`unique_checks` := {0}, foreign_key_checks = 0;",
        "SET GLOBAL unique_checks = {0}, @@unique_checks = {0}",
        "/*!40014 SET @OLD_UNIQUE_CHECKS=@@UNIQUE_CHECKS, UNIQUE_CHECKS={0} */",
        "SET STATEMENT unique_checks = {0} FOR UPDATE t SET a = 1, unique_checks = 0",
        "UPDATE t SET a = 'é'; SET unique_checks = {0}",
        "EXECUTE IMMEDIATE 'SET unique_checks = {0}' USING 1",
        "CREATE OR REPLACE PROCEDURE p() SET unique_checks = {0}",
        "CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW SET NEW.unique_checks = 0, unique_checks = {0}",
        "IF REPLACE(@a, 1, 2) THEN SET unique_checks = {0}; END IF",
        "CREATE PROCEDURE p(unique_checks INT) SET unique_checks = 0, SESSION unique_checks = {0}",
        pytest.param("SET unique_checks = {0}; " + DATA + "(2, ''); SET unique_checks = {0}", id="long"),
        pytest.param(DATA + "(2, 'SET unique_checks = 0'); SET unique_checks = {0}", id="name in data"),
    ],
)
async def test_assignment_gets_the_value_1_once(sql: str, old: str, new: str) -> None:
    assert await rewritten(sql.format(old)) == sql.format(new)
    assert await rewritten(sql.format(new)) == sql.format(new)


@pytest.mark.parametrize(
    "sql",
    [
        "SET @unique_checks = 0, @a = @@unique_checks = 0",
        "SET unique_checks =",
        "SET @a = 'SET unique_checks = 0'",
        "UPDATE t JOIN u USING (id) SET unique_checks = 0",
        "INSERT INTO t SET a = 1, unique_checks = 0 ON DUPLICATE KEY UPDATE a = 2, unique_checks = 0",
        "LOAD DATA INFILE 'f' INTO TABLE t CHARACTER SET utf8 (a) SET unique_checks = 0",
        "CREATE TRIGGER g AFTER UPDATE ON t FOR EACH ROW UPDATE u SET unique_checks = 0",
        "SELECT t.set, unique_checks = 0 FROM t",
        "SELECT @set, unique_checks = 0 FROM t",
        "UPDATE begin SET unique_checks = 0",
        "BEGIN NOT ATOMIC DECLARE unique_checks INT; SET unique_checks = 0; END",
    ],
)
async def test_other_things_of_that_name_are_unchanged(sql: str) -> None:
    assert await rewritten(sql) == sql


@pytest.mark.mariadb
@pytest.mark.parametrize(
    ("setting", "prefix"),
    [
        ("/*!40014 SET @OLD_UNIQUE_CHECKS=@@UNIQUE_CHECKS, UNIQUE_CHECKS=0 */", ""),
        ("SET unique_checks = @off", ""),
        ("EXECUTE IMMEDIATE CONCAT('SET unique', '_checks = ?') USING 0", ""),
        ("CALL checks_off()", ""),
        ("CREATE OR REPLACE TEMPORARY TABLE pinned (i INT); CALL checks_off()", ""),
        ("DO 1", "SET STATEMENT unique_checks = 0 FOR "),
    ],
)
async def test_import_with_checks_off_keeps_the_same_rows_everywhere(
    servers: Pair, setting: str, prefix: str
) -> None:
    servers.primary.execute("CREATE OR REPLACE PROCEDURE demo.checks_off() SET unique_checks = 0")
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                for verb, bad in 2 * [("INSERT", "9, 'too long'"), ("INSERT IGNORE", "2, 'c'")]:
                    rows(connection, "CREATE OR REPLACE TABLE imported (id INT PRIMARY KEY, t CHAR(1))")
                    for sql in ("SET foreign_key_checks = 0, @off = 0", *setting.split("; "), "BEGIN"):
                        rows(connection, sql)
                    for values in ("1, 'a'", "2, 'b'", bad, "3, 'd'"):
                        with suppress(pymysql.err.DataError):
                            rows(connection, f"{prefix}{verb} INTO imported VALUES ({values})")
                    rows(connection, "COMMIT")
                    servers.catch_up()
                    for server in (servers.primary, servers.replica):
                        assert server.execute("SELECT t FROM demo.imported") == (("a",), ("b",), ("d",))

        await proxy.run(client)
    servers.primary.execute("DROP TABLE demo.imported", "DROP PROCEDURE demo.checks_off")
