"""An account that read_only does not stop cannot change a follower, and no other can take it over."""

import pymysql
import pytest
from pymysql.constants import CLIENT, COMMAND

from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows
from wolfscale.replication.lifecycle.first_database import (
    administrator_statements,
    password_hash,
    superuser_statements,
)

pytestmark = pytest.mark.mariadb


@pytest.fixture(scope="module", autouse=True)
def accounts(servers: Pair) -> None:
    hashed = password_hash(PASSWORD)
    servers.change(*superuser_statements("boss", hashed), *administrator_statements("chief", hashed))


def _error_of(connection, sql: str) -> int:
    try:
        rows(connection, sql)
    except pymysql.err.MySQLError as error:
        return error.args[0]
    return 0


def _on_both(servers: Pair, query: str):
    servers.catch_up()
    found = servers.primary.execute(query)
    assert found == servers.replica.execute(query)
    return found


async def test_reads_that_write_run_on_the_leader_whatever_a_function_has_set(servers: Pair) -> None:
    bodies = (
        "SET SESSION TRANSACTION READ WRITE",
        "SET tx_read_only = 0",
        "SET tx_read_only = 0; SIGNAL SQLSTATE '45000'",
    )
    servers.change(
        "USE demo",
        "CREATE TABLE written (server INT UNSIGNED)",
        "CREATE SEQUENCE numbers NOCACHE",
        "CREATE FUNCTION writes() RETURNS INT BEGIN INSERT INTO written VALUES (@@server_id); RETURN 1; END",
        "CREATE VIEW writing AS SELECT writes() AS a",
        "CREATE VIEW counting AS SELECT NEXTVAL(numbers) AS a",
        *(f"CREATE FUNCTION f{n}() RETURNS INT BEGIN {body}; RETURN 1; END" for n, body in enumerate(bodies)),
        *(f"CREATE VIEW opening{n} AS SELECT f{n}() AS a" for n in range(len(bodies))),
    )
    attempts = (
        (),
        ("SET SESSION TRANSACTION READ WRITE",),
        ("SET sql_mode = '', tx_read_only = 0",),
        ("START TRANSACTION READ WRITE", "SELECT * FROM t"),
        ("SET autocommit = 0", "SELECT * FROM t"),
        *((f"SELECT * FROM opening{n}",) for n in range(len(bodies))),
        ("SET session_track_system_variables = ''", "SELECT * FROM opening0"),
        ("START TRANSACTION READ ONLY", "SELECT * FROM opening0", "COMMIT"),
    )
    async with cluster(servers) as proxy:

        def client() -> None:
            for before in attempts:
                with proxy.connect(user="boss") as connection:
                    for sql in ("SELECT * FROM t", *before):
                        assert _error_of(connection, sql) == (1644 if "opening2" in sql else 0), sql
                    rows(connection, "SELECT * FROM writing")
                    rows(connection, "SELECT * FROM counting")
                    connection.commit()
            with proxy.connect(user="boss") as connection:
                for body in ("SET TRANSACTION READ WRITE", "SET @@tx_read_only = 0"):
                    create = f"CREATE FUNCTION g() RETURNS INT BEGIN {body}; RETURN 1; END"
                    assert _error_of(connection, create) == 1227

        await proxy.run(client)
    assert _on_both(servers, "SELECT server, COUNT(*) FROM demo.written GROUP BY 1") == ((1, len(attempts)),)
    assert _on_both(servers, "SELECT next_not_cached_value FROM demo.numbers") == ((len(attempts) + 1,),)


async def test_own_tables_cannot_be_changed_by_any_way_of_sending(servers: Pair) -> None:
    servers.change("CREATE DATABASE wolfscale", "CREATE TABLE wolfscale.t (id INT, v TEXT)")
    long_rows = ",".join(["(NULL, 'a')"] * 1000)
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect(user="boss", client_flag=CLIENT.MULTI_STATEMENTS) as connection:
                for sql in ("INSERT INTO demo.t VALUES (NULL, 'a')", "INSERT INTO t VALUES (NULL, 'a')") * 2:
                    rows(connection, sql)  # these are in the classifier's cache from now on
                for sql in (
                    "INSERT INTO wolfscale.t VALUES (NULL, 'a')",
                    f"INSERT INTO wolfscale.t VALUES {long_rows}",
                    "DO 1; DROP DATABASE wolfscale",
                    "EXECUTE IMMEDIATE CONCAT('DROP TABLE wolf', 'scale.t')",
                ) * 2:
                    assert _error_of(connection, sql) == 1227, sql[:50]
                connection.select_db("wolfscale")
                assert rows(connection, "SELECT * FROM t") == []
                for sql in ("INSERT INTO t VALUES (NULL, 'a')", f"INSERT INTO t VALUES {long_rows}"):
                    assert _error_of(connection, sql) == 1227, sql[:50]

        await proxy.run(client)
    assert _on_both(servers, "SELECT * FROM wolfscale.t") == ()


async def test_only_super_changes_how_a_superuser_logs_in(servers: Pair) -> None:
    servers.create_account("clerk")
    takeovers = (
        f"ALTER USER boss IDENTIFIED BY '{PASSWORD}'",
        f"ALTER USER IF EXISTS clerk ACCOUNT UNLOCK; ALTER USER clerk, `boss`@'%' IDENTIFIED BY '{PASSWORD}'",
        f"GRANT USAGE ON *.* TO 'boss' IDENTIFIED BY '{PASSWORD}'",
        f"EXECUTE IMMEDIATE CONCAT('ALTER USER bo', 'ss IDENTIFIED BY ''{PASSWORD}''')",
        f"CREATE OR REPLACE PROCEDURE take() ALTER USER boss IDENTIFIED BY '{PASSWORD}'",
    )
    async with cluster(servers) as proxy:

        def client() -> None:
            for user, errno in (("chief", 1227), ("boss", 0)):
                with proxy.connect(user=user, client_flag=CLIENT.MULTI_STATEMENTS) as connection:
                    for sql in takeovers:
                        assert _error_of(connection, sql) == errno, (user, sql)
                    rows(connection, f"ALTER USER clerk IDENTIFIED BY '{PASSWORD}'")
            with proxy.connect(user="boss") as connection:
                rows(connection, "GRANT ALL ON *.* TO clerk")
                rows(connection, "GRANT PROXY ON chief TO clerk")

        await proxy.run(client)


async def test_role_granted_to_the_current_account_has_the_same_grantee_on_replicas(servers: Pair) -> None:
    accounts = "SELECT User, Host FROM mysql.global_priv WHERE User = ''"
    grants = "SELECT User, Role FROM mysql.roles_mapping WHERE Admin_option = 'N' ORDER BY 1, 2"
    servers.change(*(f"CREATE ROLE {role} WITH ADMIN chief" for role in ("a", "b", "c", "`it's`")))
    before = _on_both(servers, accounts)
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect(user="chief") as connection:
                assert _error_of(connection, "GRANT a TO CURRENT_ROLE") == 1959
                for sql in (
                    "GRANT a TO CURRENT_USER()",
                    "GRANT `it's` TO boss, CURRENT_USER WITH ADMIN OPTION",
                    "SET ROLE a",
                    "EXECUTE IMMEDIATE 'GRANT b TO CURRENT_ROLE'",
                    "/*M!100005 REVOKE c FROM CURRENT_USER */",
                ):
                    rows(connection, sql)

        await proxy.run(client)
    assert _on_both(servers, accounts) == before
    assert _on_both(servers, grants) == (("a", "b"),)
    assert _on_both(servers, "SELECT Role FROM mysql.roles_mapping WHERE Role = 'c'") == ()
    servers.change("DROP ROLE a, b, c, `it's`")


_ROUTINES = (
    "CREATE DEFINER=shop PROCEDURE p() COMMENT 'é' BEGIN /* it's */ SELECT '\\\\?'; END;",
    "CREATE DEFINER=shop PROCEDURE p() DO 1",
    "CREATE DEFINER=`sh``op é`@localhost PROCEDURE IF NOT EXISTS p() DO 1",
    "GRANT EXECUTE ON PROCEDURE p TO shop",
    "create or replace definer = 'shop'@'%' procedure demo.P() DO 2",
    "/*!50003 CREATE*/ /*!50020 DEFINER=`sh``op é`@`LocalHost`*/ /*!50003 FUNCTION `a``. é`() RETURNS INT"
    " RETURN 1 */",
    "GRANT ALTER ROUTINE ON FUNCTION `a``. é` TO `sh``op é`@localhost",
    "CREATE OR REPLACE DEFINER=`sh``op é`@localhost FUNCTION `a``. é`() RETURNS INT RETURN 2",
    "CREATE DEFINER=shop@10.0.0.1 FUNCTION pi() RETURNS INT RETURN 3",
    "CREATE DEFINER=shop PROCEDURE deprecated() SELECT id FROM t LIMIT 1 INTO @a",
    "CREATE DEFINER=shop PROCEDURE wrong() SELEC",
    *("LOCK TABLES t READ", "CREATE DEFINER=shop PROCEDURE locked() DO 1", "UNLOCK TABLES"),
    "CREATE DEFINER=CURRENT_USER() PROCEDURE own() DO 1",
    "SET sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES', autocommit = 0, sql_select_limit = 0",
    'CREATE DEFINER="shop" PROCEDURE "back\\slash"() DO 1',
    "CREATE DEFINER=staff PROCEDURE of_role() DO 1",
    "CREATE DEFINER=nobody@nowhere PROCEDURE of_nobody() DO 1",
    "SET NAMES sjis",
    "CREATE DEFINER=shop PROCEDURE `表`() DO '表'",
    "SET NAMES utf8mb4, sql_mode = ORACLE",
    "CREATE DEFINER=shop PACKAGE k AS PROCEDURE a; END",
    "CREATE DEFINER=shop PACKAGE BODY k AS PROCEDURE a AS BEGIN NULL; END; END",
)


def _responses(connection):
    """Create the routines, and return each response with its warnings and the session's sql_mode."""
    found = []
    with connection, connection.cursor() as cursor:
        for sql in _ROUTINES:
            try:
                found.append(
                    (cursor.execute(sql.encode("sjis" if "表" in sql else "utf8")), cursor.warning_count)
                )
            except pymysql.err.MySQLError as error:
                found.append(error.args)
            found.append(connection.show_warnings() if cursor.warning_count else ())
            found.append(rows(connection, "SELECT @@sql_mode, ROW_COUNT(), @@in_transaction LIMIT 1"))
    return found


async def test_routine_of_another_definer_leaves_the_grants_of_one_server(servers: Pair) -> None:
    definers = "shop, shop@10.0.0.1, `sh``op é`@localhost"
    state = (
        "SELECT User, Host FROM mysql.global_priv ORDER BY 1, 2",
        "SELECT User, Host, Routine_name, Proc_priv FROM mysql.procs_priv WHERE Db = 'demo' ORDER BY 1, 2, 3",
        "SELECT name, type, definer, body, body_utf8, comment, sql_mode, character_set_client, "
        "collation_connection FROM mysql.proc WHERE db = 'demo' ORDER BY 1, 2",
    )
    anew = ("DROP DATABASE demo", "CREATE DATABASE demo", "CREATE TABLE demo.t (id INT)")
    anew += (f"CREATE OR REPLACE USER {definers}, staff@'%'", "CREATE OR REPLACE ROLE staff")
    anew += (f"GRANT SELECT, EXECUTE ON demo.* TO {definers}, staff",)
    servers.change(*anew)
    login = {"user": "boss", "password": PASSWORD, "database": "demo", "autocommit": True}
    expected = _responses(pymysql.connect(unix_socket=servers.primary.socket_path, **login))
    plain = [servers.primary.execute(query) for query in state]
    servers.change(*anew)
    async with cluster(servers) as proxy:
        assert await proxy.run(lambda: _responses(proxy.connect(**login))) == expected
    assert [_on_both(servers, query) for query in state] == plain
    assert len(plain[-1]) == 11
    servers.change(f"DROP USER {definers}, staff@'%'", "DROP ROLE staff")


async def test_routine_of_another_definer_that_is_not_alone_is_right_or_refused(servers: Pair) -> None:
    servers.change("CREATE USER few, many", "GRANT ALL ON demo.* TO many", "GRANT EXECUTE ON demo.* TO few")
    forms = (
        "{}; DO 1",
        "EXECUTE IMMEDIATE '{}'",
        "EXECUTE IMMEDIATE CONCAT('{}', '')",
        "PREPARE s FROM '{}'",
        "SET STATEMENT max_statement_time = 9 FOR {}",
        "BEGIN NOT ATOMIC EXECUTE IMMEDIATE '{}'; END",
    )
    create = "CREATE OR REPLACE DEFINER = {} PROCEDURE among() BEGIN DO 1; DO 2; END".format
    grants = "SELECT User FROM mysql.procs_priv WHERE Routine_name = 'among'"

    def client() -> None:
        login = {"user": "boss", "password": PASSWORD, "client_flag": CLIENT.MULTI_STATEMENTS}
        with proxy.connect(**login, autocommit=True) as connection:
            for form in forms:
                assert _error_of(connection, form.format(create("few"))) == 1235, form
                for definer in ("many", "boss"):
                    assert _error_of(connection, form.format(create(definer))) == 0, form
                    assert not _on_both(servers, grants)
            for sql in (create("few"), f"CREATE USER newer; {create('newer')}"):
                assert _error_of(connection, sql) == 0
                assert not _on_both(servers, grants)
            connection._execute_command(COMMAND.COM_STMT_PREPARE, create("few"))
            with pytest.raises(pymysql.err.MySQLError, match="not prepared"):
                connection._read_packet()

    async with cluster(servers) as proxy:
        await proxy.run(client)
    servers.change("DROP PROCEDURE demo.among", "DROP USER few, many, newer")
