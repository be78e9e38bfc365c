"""GRANT and REVOKE for several accounts leave the same rights on a replica, also where one account fails."""

from collections.abc import Iterator

import pymysql
import pytest

from tests.support.proxy.pair import Pair, cluster
from tests.support.proxy.raw_client import raw_client
from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.rewrites.stored_programs import loggable, may_be_unloggable

RIGHTS = (
    "SELECT CONCAT_WS(',', User, Role) FROM mysql.roles_mapping WHERE User LIKE 'several%' "
    "UNION SELECT CONCAT_WS(',', User, Db, Select_priv) FROM mysql.db WHERE User LIKE 'several%' ORDER BY 1"
)


@pytest.mark.parametrize(
    ("sql", "sent"),
    [
        ("GRANT r TO a, b", "BEGIN NOT ATOMIC GRANT r TO a; GRANT r TO b; END"),
        (
            "revoke select (a, b) on d.t from 'a'@'%', `b,c`;",
            "BEGIN NOT ATOMIC revoke select (a, b) on d.t from 'a'@'%'; "
            "revoke select (a, b) on d.t from `b,c`; END",
        ),
        (
            "GRANT SELECT ON *.* TO a IDENTIFIED WITH p USING 'x,y', b REQUIRE SSL WITH GRANT OPTION",
            "BEGIN NOT ATOMIC "
            "GRANT SELECT ON *.* TO a IDENTIFIED WITH p USING 'x,y' REQUIRE SSL WITH GRANT OPTION; "
            "GRANT SELECT ON *.* TO b REQUIRE SSL WITH GRANT OPTION; END",
        ),
        (
            "CREATE PROCEDURE p() REVOKE r FROM a, b",
            "CREATE PROCEDURE p() BEGIN REVOKE r FROM a; REVOKE r FROM b; END",
        ),
        (
            "BEGIN NOT ATOMIC IF @a THEN REVOKE GRANT OPTION ON d.* FROM a, b; END IF; END",
            "BEGIN NOT ATOMIC IF @a THEN BEGIN REVOKE GRANT OPTION ON d.* FROM a; "
            "REVOKE GRANT OPTION ON d.* FROM b; END; END IF; END",
        ),
        (
            "SET @a = 1; GRANT r TO a, b; SELECT 1",
            "SET @a = 1; BEGIN NOT ATOMIC GRANT r TO a; GRANT r TO b; END; SELECT 1",
        ),
        (
            "CREATE PROCEDURE d.p() BEGIN GRANT SELECT ON d.* TO a, b WITH GRANT OPTION; END d.p",
            "CREATE PROCEDURE d.p() BEGIN BEGIN GRANT SELECT ON d.* TO a WITH GRANT OPTION; "
            "GRANT SELECT ON d.* TO b WITH GRANT OPTION; END; END p",
        ),
        ("GRANT SELECT, INSERT ON d.* TO a", None),
        ("GRANT r TO a,", None),
        (
            r"EXECUTE IMMEDIATE 'GRANT SELECT ON `d\_b`.* TO ''a'', b'",
            r"EXECUTE IMMEDIATE 'BEGIN NOT ATOMIC GRANT SELECT ON `d\\_b`.* TO ''a''; "
            r"GRANT SELECT ON `d\\_b`.* TO b; END'",
        ),
        ("BEGIN NOT ATOMIC EXECUTE IMMEDIATE 'GRANT r TO a, b' 'c'; END", None),
        ("SELECT TRIM('b' FROM 'GRANT r TO a, b')", None),
        ("GRANT", None),
        ("REVOKE ALL PRIVILEGES, GRANT OPTION FROM a, b", None),
        ("SELECT 'GRANT r TO a, b'", None),
    ],
)
def test_each_account_gets_a_statement(sql: str, sent: str | None) -> None:
    assert may_be_unloggable(sql.encode())
    assert loggable(sql.encode(), LexerMode()).decode() == (sent or sql)


@pytest.fixture
def accounts(servers: Pair) -> Iterator[None]:
    servers.primary.execute(
        "CREATE OR REPLACE USER several1, several2",
        "CREATE OR REPLACE ROLE several_role WITH ADMIN app@'%'",
        "GRANT SELECT ON demo.* TO several1",
    )
    servers.catch_up()
    yield
    servers.primary.execute("DROP USER several1, several2", "DROP ROLE several_role")
    servers.catch_up()


def _rights(servers: Pair) -> list[tuple[tuple[str], ...]]:
    servers.catch_up()
    return [server.execute(RIGHTS) for server in (servers.primary, servers.replica)]


@pytest.mark.mariadb
def test_fact_31_mariadb_does_not_log_what_a_failed_revoke_has_taken(servers: Pair, accounts: None) -> None:
    with pytest.raises(pymysql.err.MySQLError):
        servers.primary.execute("REVOKE SELECT ON demo.* FROM several1, nobody")
    assert _rights(servers) == [(), (("several1,demo,Y",),)]
    # The replica has to lose it too, before anything is said of it again.
    servers.replica.execute("REVOKE SELECT ON demo.* FROM several1")


@pytest.mark.mariadb
@pytest.mark.parametrize("prepared", [False, True])
async def test_failed_statement_leaves_the_same_rights_everywhere(
    servers: Pair, accounts: None, prepared: bool
) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await client.query("GRANT several_role TO several1, several2")
        assert client.tracker.error is None
        for sql, errno in (
            ("REVOKE SELECT ON demo.* FROM several1, nobody", 1141),
            ("REVOKE several_role FROM several2, nobody", 1962),
            ("GRANT SELECT ON demo.* TO several2, nobody", 1133),
        ):
            await (client.execute(await client.prepare(sql)) if prepared else client.query(sql))
            assert client.tracker.error is not None
            assert client.tracker.error.errno == errno
    expected = (("several1,several_role",), ("several2,demo,Y",))
    assert _rights(servers) == [expected, expected]


@pytest.mark.mariadb
async def test_procedure_that_fails_for_one_account_leaves_the_same_rights_everywhere(
    servers: Pair, accounts: None
) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await client.query("CREATE PROCEDURE takes() REVOKE SELECT ON demo.* FROM several1, nobody")
        assert client.tracker.error is None
        await client.query("CALL takes()")
        assert client.tracker.error is not None
        assert client.tracker.error.errno == 1141
        await client.query("DROP PROCEDURE takes")
    assert _rights(servers) == [(), ()]


REVOKE = "REVOKE SELECT ON demo.* FROM several1, nobody"


@pytest.mark.mariadb
@pytest.mark.parametrize(
    "texts",
    [
        [f"EXECUTE IMMEDIATE '{REVOKE}'"],
        [f"SET @text = '{REVOKE}'", "EXECUTE IMMEDIATE @text"],
        [f"PREPARE named FROM '{REVOKE}'", "EXECUTE named"],
        [f"PREPARE named FROM CONCAT('{REVOKE}', '2')", "EXECUTE named"],
        [f"CREATE PROCEDURE runs() EXECUTE IMMEDIATE '{REVOKE}'", "CALL runs()"],
        [f"/* {'a long comment ' * 100} */ {REVOKE}"],
    ],
)
async def test_statement_inside_another_text_leaves_the_same_rights_everywhere(servers, accounts, texts):
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        for text in texts:
            await client.query(text)
        assert client.tracker.error.errno == 1141
    assert _rights(servers) == [(), ()]
