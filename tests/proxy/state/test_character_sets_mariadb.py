"""Parameters and literals have the collations of a plain MariaDB on each of a session's servers."""

import pytest

from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows
from tests.support.proxy.raw_client import MODERN_CLIENT, RawClient, raw_client
from tests.support.seeds import chance_from
from wolfscale.mysql.constants import Capability

pytestmark = pytest.mark.mariadb

LOGINS = {"utf8mb4_general_ci": 45, "utf8mb4_bin": 46, "latin1_bin": 47, "utf8mb3_unicode_ci": 192}
NAMES = ("utf8mb4", "utf8mb4 COLLATE utf8mb4_unicode_ci", "latin1 COLLATE latin1_german2_ci", "binary")
SETTINGS = (
    *(f"SET NAMES {names}" for names in NAMES),
    *(f"SET NAMES {names}, sql_mode = CONCAT(@@sql_mode, ',STRICT_ALL_TABLES')" for names in NAMES),
    *(f"EXECUTE IMMEDIATE 'SET NAMES {names}'" for names in NAMES),
    *(f"BEGIN NOT ATOMIC SET NAMES {names}; END" for names in NAMES),
    "SET CHARACTER SET utf8mb4",
    "SET character_set_client = latin1",
    "SET character_set_client = @@character_set_client",
    "SET collation_connection = utf8mb4_swedish_ci",
    "SET collation_connection = CONCAT('latin1', '_danish_ci')",
    "CALL demo.sets_names()",
    "CALL demo.sets_variable()",
    "CALL demo.sets_variable()",
    "USE demo",
)
WITH_LOGIN = [
    [*settings, "UPDATE t SET v = v"]
    for settings in ([], ["SET NAMES cp1251"], ["SET default_master_connection = 'cp1251'"])
]
"""These settings go to the leader together with the login that the write needs."""
OF_TEXTS = "SELECT CONCAT_WS(' ', COLLATION(?), COLLATION('a'), HEX('é'))"
SHOWN = "SELECT CONCAT_WS(' ', COLLATION(?), COLLATION('a'), @@character_set_client, @@character_set_results)"


@pytest.fixture(scope="module", autouse=True)
def programs(servers: Pair) -> None:
    servers.change(
        "CREATE DATABASE `démo`",
        "CREATE PROCEDURE demo.sets_names() SET NAMES utf8mb4 COLLATE utf8mb4_polish_ci",
        "CREATE PROCEDURE demo.sets_variable() SET @`é` = 1",
    )


async def run(client: RawClient, sql: bytes) -> None:
    await client.command(b"\x03" + sql)
    assert client.tracker.error is None, sql


async def shown(client: RawClient, statement: int) -> list[bytes]:
    """The statement's value outside a transaction and within one, which runs on the leader."""
    values = []
    for end in (b"BEGIN", b"COMMIT"):
        values.append(client.first_value(await client.execute(statement, [b"a"])))
        await run(client, end)
    return values


@pytest.mark.parametrize("login", LOGINS)
async def test_collations_are_those_of_a_plain_server(servers: Pair, login: str) -> None:
    chance, collation = chance_from(LOGINS[login]), LOGINS[login]
    async with cluster(servers) as proxy:
        for steps in (*WITH_LOGIN, *(chance.choices(SETTINGS, k=length) for length in [1, 2, 3] * 5)):
            switches_over = chance.random() < 0.5
            async with (
                raw_client(proxy, collation=collation) as ours,
                await servers.primary.connect(
                    database="demo", capabilities=MODERN_CLIENT, collation=collation
                ) as plain,
            ):
                seen = []
                for client in (ours, RawClient(plain)):
                    early = await client.prepare(OF_TEXTS)
                    for sql in steps:
                        await run(client, sql.encode())
                    if switches_over and client is ours:
                        await client.command(b"\x0e")
                        await proxy.switch_over()
                    seen.append(
                        (await shown(client, early), await shown(client, await client.prepare(SHOWN)))
                    )
                assert seen[0] == seen[1], (steps, switches_over)


async def test_schema_with_a_name_in_utf8_leaves_the_collation_of_a_latin1_session(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy, collation=LOGINS["latin1_bin"]) as client:
        await run(client, "USE `démo`".encode("latin-1"))
        assert await shown(client, await client.prepare("SELECT COLLATION(?)")) == [b"latin1_bin"] * 2


async def test_counts_survive_the_questions_for_a_collation(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        found = await client.prepare("SELECT CONCAT_WS(' ', FOUND_ROWS(), ROW_COUNT())")
        await run(client, b"SELECT * FROM t")
        await run(client, b"SET NAMES latin1")
        assert client.first_value(await client.execute(found)) == b"3 0"
        changed = await client.prepare("SELECT CONCAT(@changed)")
        await run(client, b"UPDATE t SET v = CONCAT(v, '.')")
        await run(client, b"BEGIN NOT ATOMIC SET @changed = ROW_COUNT(); SET NAMES utf8mb4; END")
        assert client.first_value(await client.execute(changed)) == b"3"


@pytest.mark.parametrize(
    "settings", ["NAMES latin1 COLLATE latin1_bin, sql_mode = @@sql_mode", "autocommit = 1"]
)
async def test_login_with_an_expired_password_keeps_its_collation(servers: Pair, settings: str) -> None:
    servers.create_account("expired", "PASSWORD EXPIRE")
    capabilities = MODERN_CLIENT | Capability.CAN_HANDLE_EXPIRED_PASSWORDS
    async with (
        cluster(servers) as proxy,
        raw_client(proxy, capabilities, user="expired", collation=LOGINS["latin1_bin"]) as client,
    ):
        await run(client, f"SET {settings}".encode())
        await run(client, f"SET PASSWORD = PASSWORD('{PASSWORD}')".encode())
        assert await shown(client, await client.prepare(OF_TEXTS)) == [b"latin1_bin latin1_bin C3A9"] * 2


async def test_set_names_needs_no_prepared_statement(servers: Pair) -> None:
    for server in (servers.primary, servers.replica):
        server.execute("SET GLOBAL max_prepared_stmt_count = 0")
    try:
        async with cluster(servers) as proxy:
            connection = await proxy.run(proxy.connect)
            sql = "SET NAMES latin1 COLLATE latin1_bin, sql_mode = CONCAT(@@sql_mode, ',ANSI_QUOTES')"
            await proxy.run(rows, connection, sql)
            await proxy.next_term(connection)
            assert await proxy.run(rows, connection, "SELECT COLLATION('a')") == [("latin1_bin",)]
            connection.close()
    finally:
        for server in (servers.primary, servers.replica):
            server.execute("SET GLOBAL max_prepared_stmt_count = DEFAULT")
