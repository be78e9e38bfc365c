"""A replay stores what the first run has stored and harms no other session, or its client gets 1213."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import trio

from tests.support.proxy.dying_leader import content, fill
from tests.support.proxy.pair import Cluster, Pair, cluster
from tests.support.proxy.raw_client import RawClient, raw_client
from tests.support.proxy.replays import errno_of, fail_over, lose_leader, run
from tests.support.waiting import until
from wolfscale.proxy.failover import replayed_ids

pytestmark = pytest.mark.mariadb

STORE = "INSERT INTO kept VALUES (@x)"
INSERT = "INSERT INTO n (v) VALUES ('x')"
REOPEN = "FLUSH LOCAL TABLES by_default"
"""MariaDB binds `DEFAULT (@x)` to the connection that opens the table, and may crash once that has ended."""


@pytest.fixture(scope="module", autouse=True)
def programs(servers: Pair) -> None:
    servers.create_account("plain")
    servers.change(
        "USE demo",
        "CREATE TABLE kept (v INT)",
        "CREATE TABLE line (id INT AUTO_INCREMENT PRIMARY KEY, v INT)",
        "CREATE TABLE log (id INT AUTO_INCREMENT PRIMARY KEY)",
        "CREATE TABLE by_default (v INT DEFAULT (@x))",
        "CREATE TABLE by_trigger (v VARCHAR(9) DEFAULT 'a@b')",
        "CREATE TRIGGER adds AFTER INSERT ON line FOR EACH ROW "
        "BEGIN SET @x = @x + NEW.v; INSERT INTO log VALUES (); END",
        f"CREATE TRIGGER stores AFTER INSERT ON by_trigger FOR EACH ROW {STORE}",
        "CREATE FUNCTION set_x(v INT) RETURNS INT RETURN @x := v",
        "CREATE FUNCTION get_x() RETURNS INT RETURN @x",
        "CREATE FUNCTION store(v INT) RETURNS INT BEGIN INSERT INTO kept VALUES (v); RETURN 1; END",
        "CREATE PROCEDURE sign_in() SET @x = 42",
        "CREATE VIEW shows_x AS SELECT get_x() AS v",
    )


@asynccontextmanager
async def session(servers: Pair) -> AsyncIterator[tuple[Cluster, RawClient]]:
    async with cluster(servers) as proxy, raw_client(proxy, user="plain") as client:
        proxy.let_log_tell()
        await fill(proxy)
        await run(client, "DELETE FROM kept")
        yield proxy, client


@pytest.mark.parametrize(
    "statements",
    [
        [STORE],
        [STORE, "SET @x = 1"],
        ["INSERT INTO by_trigger VALUES ()"],
        ["INSERT INTO by_default VALUES ()"],
        ["INSERT INTO kept SELECT v FROM shows_x"],
        ["DO store(@x)"],
        ["SET @y = @x", "INSERT INTO kept VALUES (@y)"],
        ["SET @x = get_x()", STORE],
        ["SELECT id INTO @x FROM n WHERE id = 0", STORE],
        ["SELECT @x := id FROM n WHERE id = 0", STORE],
    ],
    ids="; ".join,
)
async def test_value_that_a_program_may_have_set_loses_the_transaction(
    servers: Pair, statements: list[str]
) -> None:
    async with session(servers) as (proxy, client):
        for older in ("DO 0", "SET @x = 1"):
            await proxy.run(servers.primary.execute, "USE demo", REOPEN)
            await run(client, older, "SELECT set_x(42)", "BEGIN", *statements, "DO 0")
            await fail_over(proxy, REOPEN)
            assert errno_of(await client.query("COMMIT")) == 1213


@pytest.mark.parametrize(
    "statements",
    [
        ["SET @x = 42", "SET @y = 1", "BEGIN", "INSERT INTO by_trigger VALUES ()"],
        ["CALL sign_in()", "BEGIN", "INSERT INTO kept VALUES (IFNULL(@unset, @x))"],
        ["BEGIN", INSERT, "SET @k = 2", "SELECT 1, id + 40 INTO @y, @x FROM n WHERE id = @k", STORE],
        ["BEGIN", INSERT, "SET @x = LAST_INSERT_ID() + 38", STORE],
        ["BEGIN", "SET @x = 0", "INSERT INTO line (v) VALUES (40), (2)", STORE],
        ["SET @x = 2", "BEGIN", "INSERT INTO line VALUES (900, 40)", STORE],
        ["SET @x = 42", INSERT, "BEGIN", "INSERT INTO kept VALUES (42)"],
        ["SET @x = 42, last_insert_id = 42", "BEGIN", "INSERT INTO kept VALUES (LAST_INSERT_ID())"],
    ],
    ids="; ".join,
)
async def test_certain_variables_are_stored_and_kept(servers: Pair, statements: list[str]) -> None:
    async with session(servers) as (proxy, client):
        await run(client, *statements)
        for _ in range(2):
            await fail_over(proxy)
            await run(client, "DO 0")
        await run(client, "COMMIT", STORE)
        assert servers.primary.execute("SELECT v FROM demo.kept") == ((42,), (42,))


@pytest.mark.parametrize("ending", ["COMMIT", "COMMIT AND CHAIN", "ROLLBACK", "BEGIN"])
@pytest.mark.parametrize("work", ["SELECT * FROM n", "SELECT * FROM n FOR UPDATE", "DELETE FROM n", STORE])
async def test_session_keeps_its_variables_whatever_becomes_of_the_transaction(servers: Pair, work, ending):
    async with session(servers) as (proxy, client):
        await run(client, "SET @x = 42", INSERT, "SET @y = 7, time_zone = '+01:00'", "BEGIN", work)
        await fail_over(proxy)
        assert errno_of(await client.query(ending)) == (1213 if work == STORE and ending != "ROLLBACK" else 0)
        response = await client.query("SELECT CONCAT_WS(' ', @x, @y, LAST_INSERT_ID(), @@time_zone)")
        assert response[-2][1:] == b"42 7 4 +01:00"


async def test_checks_of_a_replay_leave_the_diagnostics(servers: Pair) -> None:
    async with session(servers) as (proxy, client):
        await run(client, "BEGIN", INSERT, "SELECT ROW_COUNT()", "INSERT IGNORE INTO kept VALUES ('z'), (1)")
        await fail_over(proxy)
        await until(lambda: proxy.listener.statistics.transactions_replayed)
        assert (await client.query("SELECT ROW_COUNT(), @@warning_count"))[-2] == b"\x012\x011"
        await run(client, "ROLLBACK", "BEGIN", "SELECT * FROM n")
        await fail_over(proxy)
        await run(client, "DELETE FROM n")
        assert (await client.query("SELECT ROW_COUNT()"))[-2] == b"\x013"


@pytest.mark.parametrize(("into", "others", "errno"), [("n", "n", 1213), ("w", "n", 1213), ("n", "t", 0)])
async def test_id_that_a_running_insert_has_reserved_is_left_to_it(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, into: str, others: str, errno: int
) -> None:
    monkeypatch.setattr(replayed_ids, "MAX_WAIT_SECONDS", 0.05)
    waiting = "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE = 'User lock'"
    async with (
        session(servers) as (proxy, client),
        await servers.primary.connect() as gate,
        await servers.primary.connect() as other,
        trio.open_nursery() as nursery,
    ):
        await run(client, "CREATE OR REPLACE VIEW w AS SELECT * FROM n", "ALTER TABLE n AUTO_INCREMENT = 5")
        await run(client, "BEGIN", "DELETE FROM t WHERE id = 1", f"INSERT INTO {into} (v) VALUES ('x')")
        await lose_leader(proxy)
        await gate.query("ALTER TABLE demo.n AUTO_INCREMENT = 4")
        await gate.query("DO GET_LOCK('gate', 60)")
        nursery.start_soon(other.query, f"INSERT INTO demo.{others} (v) VALUES ('y'), (GET_LOCK('gate', 60))")
        await until(lambda: servers.primary.execute(waiting))
        proxy.change(writable=True)
        assert errno_of(await client.query("COMMIT")) == errno
        await gate.query("DO RELEASE_LOCK('gate')")
    assert content(proxy)[-1] == (5, "1" if errno else "x")


async def test_statements_without_rows_do_not_wait_for_replays(servers: Pair) -> None:
    async with session(servers) as (proxy, client):
        proxy.opens_barrier = False
        await fail_over(proxy)
        await run(client, "SET autocommit = 0", "SET sql_mode = 'NO_ZERO_DATE'")
        await run(client, "SET @x = 1", "SELECT @x, @@server_id, LAST_INSERT_ID()", "SHOW VARIABLES")
