"""Names of accounts and schemas beyond ASCII, from clients of other character sets than UTF-8."""

from collections.abc import Iterator

import pytest

from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows

pytestmark = pytest.mark.mariadb

SCHEMA = "käse"


@pytest.fixture(autouse=True, scope="module")
def _names(servers: Pair) -> Iterator[None]:
    servers.primary.execute(
        "SET NAMES utf8mb4",
        f"CREATE DATABASE {SCHEMA}",
        f"CREATE TABLE {SCHEMA}.t (i INT)",
        f"CREATE USER 'jürgen'@'%' IDENTIFIED BY '{PASSWORD}'",
        f"GRANT ALL ON {SCHEMA}.* TO 'jürgen'@'%'",
    )
    servers.catch_up()
    yield
    servers.primary.execute("SET NAMES utf8mb4", f"DROP DATABASE {SCHEMA}", "DROP USER 'jürgen'@'%'")
    servers.catch_up()


@pytest.mark.parametrize("charset", ["latin1", "cp850", "utf8mb4"])
@pytest.mark.parametrize("at_login", [True, False], ids=["at login", "by USE"])
async def test_schema_is_the_default_on_both_servers(servers: Pair, charset: str, at_login: bool) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            named = {"database": SCHEMA} if at_login else {}
            with proxy.connect(charset=charset, **named) as user:
                if not at_login:
                    rows(user, f"USE {SCHEMA}")
                assert rows(user, "SELECT DATABASE(), @@character_set_client") == [(SCHEMA, charset)]
                rows(user, "INSERT INTO t VALUES (1)")
                asked = rows(user, "SELECT DATABASE(), @@character_set_client FOR UPDATE")
                assert asked == [(SCHEMA, charset)]

        await proxy.run(client)


@pytest.mark.parametrize("charset", ["latin1", "cp850", "utf8mb4"])
async def test_account_logs_in(servers: Pair, charset: str) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect(user="jürgen", database=SCHEMA, charset=charset) as user:
                rows(user, "INSERT INTO t VALUES (1)")
                assert rows(user, "SELECT CURRENT_USER()") == [("jürgen@%",)]
                with proxy.connect() as another:
                    listed = {row[1]: row[3] for row in rows(another, "SHOW WOLFSCALE SESSIONS")}
                assert listed["jürgen"] == SCHEMA

        await proxy.run(client)
