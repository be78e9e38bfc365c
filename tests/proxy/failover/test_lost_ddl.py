"""A leader that dies while it makes, changes or drops a table: the log says what became of that."""

from collections.abc import Sequence

import pytest

from tests.support.proxy.dying_leader import content, dying, fill, told
from tests.support.proxy.pair import Cluster, Pair
from tests.support.proxy.raw_client import raw_client
from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.mysql.constants import Command
from wolfscale.mysql.results import parse_error

pytestmark = pytest.mark.mariadb

DEFINITIONS = [
    "CREATE TABLE made (id INT PRIMARY KEY)",
    "CREATE TABLE IF NOT EXISTS made (id INT PRIMARY KEY) ENGINE=InnoDB",
    "CREATE UNIQUE INDEX i ON n (v, id)",
    "ALTER TABLE n ADD COLUMN made INT",
    "DROP TABLE o",
    "DROP INDEX v ON n",
    "RENAME TABLE o TO made",
]

REFUSED_AGAIN = {1050, 1051, 1060, 1061, 1091, 1146}


@pytest.mark.parametrize("begun", [False, True], ids=["alone", "after BEGIN"])
@pytest.mark.parametrize("committed", [True, False], ids=["logged", "not logged"])
@pytest.mark.parametrize("sql", DEFINITIONS)
async def test_ddl_is_carried_out_once_whatever_became_of_its_leader(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, sql: str, committed: bool, begun: bool
) -> None:
    """MariaDB logs who has defined something in any version.

    Knex, Drizzle and TypeORM run each migration in a transaction, which its first DDL statement ends.
    """
    servers.primary.execute("DROP TABLE IF EXISTS demo.made", "CREATE OR REPLACE TABLE demo.o (i INT)")
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        await client.query("DELETE FROM n WHERE id = 0")
        if begun:
            await client.query("BEGIN;")
        # Other clients' transactions and DDL statements are no response.
        servers.primary.execute(
            "INSERT INTO demo.n (v) VALUES ('d')", "CREATE OR REPLACE TABLE demo.p (i INT)"
        )
        query = bytes((Command.QUERY,)) + sql.encode()
        response = await leader.die(client, query, committed=committed, at=sql[:12].encode())
        assert told(response, client) == (0, 0, 2)
        (again,) = await client.command(query)
        assert b"IF NOT EXISTS" in query or parse_error(again).errno in REFUSED_AGAIN


@pytest.mark.parametrize(
    ("logged", "errno"),
    [("all", 0), ("rows", 0), ("nothing", 1213), ("unknown", 1180)],
)
async def test_ddl_after_changes_of_rows_commits_them_once(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, logged: str, errno: int
) -> None:
    """It commits them first. Before 11.5, the log may tell of the DDL only."""
    rows_alone = WrittenGroup(sequence=1, plain=True, events=b"")

    async def written(self: Cluster, *, definition: bool, **_: int) -> Sequence[WrittenGroup] | None:
        if definition or logged == "nothing":
            return []
        return [rows_alone] if logged == "rows" else None

    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        await client.query("BEGIN")
        await client.query("DELETE FROM n WHERE id = 1")
        if logged != "all":
            monkeypatch.setattr(Cluster, "groups_written", written)
        sql = b"ALTER TABLE n ADD COLUMN made INT"
        query = bytes((Command.QUERY,)) + sql
        response = await leader.die(client, query, committed=logged == "all", at=sql[:12])
        if errno:
            assert parse_error(response[0]).errno == errno
        else:
            assert told(response, client) == (0, 0, 2)
            (again,) = await client.command(query)
            assert parse_error(again).errno == 1060
        if logged == "all":
            assert [row[0] for row in content(proxy)] == [2, 3]


@pytest.mark.parametrize(
    ("sql", "errno", "again"),
    [
        ("DROP TABLE o, nowhere", 1180, 1051),
        ("CREATE OR REPLACE TABLE o (i INT)", 1180, 0),
        ("CREATE OR REPLACE PROCEDURE p() SELECT 1", 1180, 0),
    ],
)
async def test_ddl_that_may_be_half_done_gets_no_response(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, sql: str, errno: int, again: int
) -> None:
    servers.primary.execute("CREATE OR REPLACE TABLE demo.o (i INT)")
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        await client.query("DELETE FROM n WHERE id = 0")
        query = bytes((Command.QUERY,)) + sql.encode()
        assert parse_error((await leader.die(client, query, at=sql[:12].encode()))[0]).errno == errno
        (response,) = await client.command(query)
        assert (parse_error(response).errno if response[0] else 0) == again


async def test_temporary_table_that_a_dying_leader_dropped_takes_no_other_along(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        await client.query("CREATE TEMPORARY TABLE n (i INT)")
        response = await leader.die(client, bytes((Command.QUERY,)) + b"DROP TABLE n")
        assert parse_error(response[0]).errno in (1180, 1927)
        assert len(content(proxy)) == 3
