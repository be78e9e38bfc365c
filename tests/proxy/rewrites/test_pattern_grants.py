"""An account that is granted a database pattern can change nothing in the system schemas."""

from collections.abc import Iterator

import pymysql
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pymysql.constants import CLIENT

from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows
from tests.support.proxy.raw_client import raw_client
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.rewrites.pattern_grants import with_closed_schemas
from wolfscale.replication.lifecycle.first_database import administrator_statements, password_hash

GRANT = "GRANT ALL ON `%`.* TO tool"
PROBES = {
    "writes": "DELETE FROM demo.t WHERE 0",
    "reads system": "SELECT 1 FROM mysql.global_priv",
    "writes system": "DELETE FROM mysql.db WHERE 0",
    "writes sys": "DELETE FROM sys.sys_config WHERE 0",
}
ALL = {"writes", "reads system"}


@pytest.fixture
def accounts(servers: Pair) -> Iterator[None]:
    servers.change(
        *administrator_statements("chief", password_hash(PASSWORD)),
        f"CREATE USER tool IDENTIFIED BY '{PASSWORD}'",
        f"CREATE USER deputy IDENTIFIED BY '{PASSWORD}'",
    )
    yield
    servers.change("DROP USER IF EXISTS chief, deputy, tool", "DROP ROLE IF EXISTS tools")


async def _run(servers: Pair, *statements: str, user: str = "chief") -> int:
    async with cluster(servers) as proxy:
        with await proxy.run(lambda: proxy.connect(user=user, client_flag=CLIENT.MULTI_STATEMENTS)) as client:
            try:
                for sql in (*statements, "DO 0"):
                    await proxy.run(rows, client, sql)
            except pymysql.Error as error:
                return int(error.args[0])
    servers.catch_up()
    return 0


def _abilities(servers: Pair) -> set[str]:
    """Return what MariaDB lets `tool` do, whose grants must be the same on both servers."""
    servers.catch_up()
    grants = "SELECT * FROM mysql.db ORDER BY Host, Db, User"
    assert servers.primary.execute(grants) == servers.replica.execute(grants)
    found = set(PROBES)
    with pymysql.connect(unix_socket=servers.primary.socket_path, user="tool", password=PASSWORD) as client:
        for ability, sql in PROBES.items():
            try:
                rows(client, sql)
            except pymysql.OperationalError:
                found.remove(ability)
    return found


@pytest.mark.mariadb
@pytest.mark.parametrize(
    ("statements", "errno", "abilities"),
    [
        ([GRANT, f"{GRANT};"], 0, ALL),
        (["grant delete on table `%` . * to deputy, 'tool'@'%'"], 0, {"writes"}),
        (["DROP USER tool", f"{GRANT} IDENTIFIED BY '{PASSWORD}' WITH MAX_USER_CONNECTIONS 9"], 0, ALL),
        (["GRANT ALL ON my_ql.* TO tool"], 0, {"reads system"}),
        (["GRANT ALL ON `MY%`.* TO tool"], 0, set()),
        (["GRANT ALL ON * TO tool"], 0, {"writes"}),
        (["GRANT ALL ON * TO tool", "REVOKE SHOW VIEW, DELETE ON * FROM tool"], 0, set()),
        (["CREATE DATABASE my_ql", "USE my_ql", "GRANT ALL ON * TO tool"], 1227, set()),
        (
            ["SET sql_mode = 'ORACLE,NO_BACKSLASH_ESCAPES'", GRANT, "REVOKE SELECT ON `%`.* FROM tool"],
            0,
            {"writes"},
        ),
        (["SET NAMES gbk, autocommit = 0", f"DO 0; {GRANT} /*!50000 , deputy */; DO 0"], 0, ALL),
        ([f"/*!50000{GRANT}*/"], 0, ALL),
        ([f"SET STATEMENT max_statement_time = 0 FOR {GRANT}"], 0, ALL),
        ([f"PREPARE s FROM CONCAT('{GRANT}')", "EXECUTE s"], 0, ALL),
        ([f"BEGIN NOT ATOMIC EXECUTE IMMEDIATE ('{GRANT}'); END"], 0, ALL),
        ([f"CREATE PROCEDURE grants() {GRANT}", "CALL grants()"], 0, ALL),
        (
            ["CREATE ROLE tools", f"{GRANT}s", "GRANT tools TO tool", "SET DEFAULT ROLE tools FOR tool"],
            0,
            ALL,
        ),
        (["GRANT SHOW VIEW ON mysql.* TO tool", GRANT], 0, {"writes"}),
        (["GRANT SELECT, SUPER ON `%`.* TO tool"], 1045, set()),
        ([f"{GRANT}, nobody"], 1133, ALL),
        ([GRANT, "REVOKE ALL ON `%`.* FROM tool", "REVOKE SHOW VIEW ON mysql.* FROM tool"], 0, set()),
        ([GRANT, "REVOKE SELECT, SHOW VIEW, EVENT, LOCK TABLES ON mysql.* FROM tool"], 1227, ALL),
        (["REVOKE SHOW VIEW ON mysql.* FROM CURRENT_USER()"], 1227, set()),
    ],
)
async def test_grant_works_with_the_system_schemas_closed(
    servers: Pair, accounts: None, statements: list[str], errno: int, abilities: set[str]
) -> None:
    user = "app" if "DEFAULT ROLE" in statements[-1] else "chief"
    assert (await _run(servers, *statements, user=user), _abilities(servers)) == (errno, abilities)


@pytest.mark.mariadb
async def test_prepared_grant_closes_the_system_schemas(servers: Pair, accounts: None) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await client.execute(await client.prepare(GRANT))
    assert _abilities(servers) == ALL


@pytest.mark.mariadb
async def test_grant_option_on_the_pattern_alone_is_enough(servers: Pair, accounts: None) -> None:
    servers.change("REVOKE SELECT, GRANT OPTION ON *.* FROM chief")
    assert await _run(servers, "GRANT ALL ON `%`.* TO deputy WITH GRANT OPTION") == 0
    assert await _run(servers, GRANT, user="deputy") == 0
    assert await _run(servers, "GRANT DELETE ON `%`.* TO deputy", user="tool") == 1044
    assert await _run(servers, r"REVOKE ALL ON `mysq\l`.* FROM tool") == 1227
    assert _abilities(servers) == ALL
    assert await _run(servers, "REVOKE ALL ON `%`.* FROM tool", user="deputy") == 0
    assert _abilities(servers) == set()


@pytest.mark.parametrize("level", ["*.*", "mysql.*", r"`my\_ql`.*", "s_s.t", f"`{'%' * 63}x`.*"])
def test_other_grant_is_sent_as_it_is(level: str) -> None:
    sql = f"GRANT ALL ON {level} TO a".encode()
    assert with_closed_schemas(sql, LexerMode(), "") is sql


PIECES = (GRANT, "REVOKE SHOW VIEW ON sys.* FROM", "GRANT", "ON", "TABLE", "TO", "WITH", r"'a\''", *"*.,;()@")


@given(st.lists(st.sampled_from(PIECES)))
def test_rewrite_of_any_words_closes_its_quotes(pieces: list[str]) -> None:
    sql = with_closed_schemas(" ".join(pieces).encode(), LexerMode(), "")
    assert tokenize(sql.decode(), LexerMode()).complete
