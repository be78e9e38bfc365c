"""A user without parse budget gets the same results, from the leader or after a wait."""

from contextlib import asynccontextmanager

import pytest
import trio

from tests.support.proxy.pair import cluster
from tests.support.proxy.raw_client import raw_client
from tests.support.waiting import until
from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.rules.parse_budget import ParseBudget

pytestmark = pytest.mark.mariadb

READ = "SELECT v FROM t WHERE id = 1"


@pytest.fixture(autouse=True)
def debtors(monkeypatch):
    """These users have no budget, though a query that waits for its turn gets it at once."""
    users = {b"app"}
    monkeypatch.setattr(ParseBudget, "has_time", lambda _, user: user not in users)
    return users


@asynccontextmanager
async def session(servers, **options):
    async with cluster(servers, **options) as proxy, raw_client(proxy) as client:
        yield proxy, client, proxy.listener.statistics


@pytest.mark.parametrize("leads", [False, True])
async def test_read_runs_on_the_leader_with_its_diagnostics(servers, leads):
    async with session(servers, leads=leads) as (_, client, counted):
        await client.connection.query("SELECT v + 1 FROM t")
        assert (counted.unparsed_reads, counted.parser_waits, counted.local_statements) == (1, 0, 0)
        assert len((await client.connection.query("SHOW WARNINGS")).rows) == 3
        assert await client.connection.value("SELECT FOUND_ROWS()") == "3"


async def test_explain_waits_for_the_parser_and_the_read_is_local_from_then_on(servers):
    async with session(servers) as (_, client, counted):
        explained = await client.connection.query(f"WOLFSCALE EXPLAIN {READ}")
        assert explained.mappings()[0]["Runs on"] == "this node"
        assert await client.connection.value(READ) == "one"
        assert (counted.unparsed_reads, counted.parser_waits, counted.local_statements) == (0, 1, 1)


async def test_prepared_read_returns_to_the_replica_once_there_is_time(servers, debtors):
    async with session(servers) as (_, client, counted):
        prepared = await client.prepare(READ)
        for _ in range(2):
            assert client.first_value(await client.execute(prepared)) == b"one"
        assert counted.unparsed_reads == counted.leader_statements == 2
        debtors.clear()
        relayed = counted.relayed_statements
        for _ in range(2):
            assert client.first_value(await client.execute(prepared)) == b"one"
        assert counted.leader_statements == 2
        assert counted.relayed_statements > relayed


async def test_reads_need_no_leader(servers):
    async with session(servers) as (proxy, client, counted):
        prepared = await client.prepare(READ)
        proxy.change(writable=False)
        assert await client.connection.value(READ) == "one"
        assert client.first_value(await client.execute(prepared)) == b"one"
        assert (counted.parser_waits, counted.leader_statements) == (2, 0)


@pytest.mark.parametrize("failure", [OSError("unreachable"), ServerError(1226, "42000", "too many")])
async def test_read_that_the_leader_does_not_take_runs_locally(servers, failure):
    async def request_login(*_arguments, **_options):
        raise failure

    async with session(servers) as (proxy, client, counted):
        proxy.request_login = request_login
        assert await client.connection.value(READ) == "one"
        assert (counted.parser_waits, counted.local_statements) == (1, 1)


async def test_read_only_transaction_keeps_its_snapshot(servers):
    servers.change("CREATE TABLE demo.counter SELECT 1 n")
    async with session(servers) as (_, client, counted):
        await client.connection.query("START TRANSACTION READ ONLY")
        assert await client.connection.value("SELECT n FROM counter") == "1"
        servers.change("UPDATE demo.counter SET n = 2")
        assert await client.connection.value("SELECT MAX(n) FROM counter") == "1"
        assert counted.leader_statements == 0


async def test_view_that_writes_to_a_closed_database_is_refused(servers):
    servers.change("USE demo", "CREATE SEQUENCE s", "CREATE VIEW advancing AS SELECT NEXTVAL(s) n")
    async with session(servers) as (proxy, client, counted):
        proxy.change(closed=("demo",))
        assert await client.connection.value(READ) == "one"
        with pytest.raises(ServerError, match="import"):
            await client.connection.query("SELECT n FROM advancing")
        assert counted.unparsed_reads == 1


async def test_kill_ends_the_wait(servers, monkeypatch):
    async def read():
        with pytest.raises(ServerError, match="interrupted"):
            await client.connection.query(READ)

    async with session(servers) as (proxy, client, counted), raw_client(proxy) as other:
        victim = await client.connection.value("SELECT CONNECTION_ID()")
        await client.connection.query("START TRANSACTION READ ONLY")
        monkeypatch.setattr(ParseBudget, "wait", lambda *_: trio.Event().wait())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(read)
            await until(lambda: counted.parser_waits, "the read waits")
            await other.connection.query(f"KILL QUERY {victim}")
