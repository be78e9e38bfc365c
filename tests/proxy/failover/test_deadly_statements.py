"""A statement that ends each server on which it runs reaches two, however it is retried or replayed."""

from contextlib import asynccontextmanager

import pytest
import trio

from tests.support.proxy.pair import Cluster, cluster
from tests.support.proxy.raw_client import execution, raw_client
from tests.support.proxy.replays import errno_of, fail_over, run
from wolfscale.mysql.results import parse_error

pytestmark = pytest.mark.mariadb

ENDLESS = "BENCHMARK(1e12, id + 1)"
READ = f"SELECT {ENDLESS} FROM t"
UPDATE = f"UPDATE t SET v = {ENDLESS}"
RUNNING = (
    "SELECT id FROM information_schema.processlist WHERE info LIKE '%BENCHMARK(1%' AND id != CONNECTION_ID() "
    "AND command IN ('Query', 'Execute') AND time_ms > 20"
)
LOST_TWICE = "was in flight on two servers that were lost"


@asynccontextmanager
async def deadly(proxy, monkeypatch):
    """End each connection that runs the endless statement, and its leader's term; yield the list of those."""
    ended = []

    async def no_groups(_proxy, **_arguments):
        return []

    async def watch():
        while True:
            for server in (proxy.pair.replica, proxy.pair.primary):
                for (id,) in server.execute(RUNNING):
                    ended.append(server)
                    server.execute(f"KILL {id}")
                    if server is proxy.pair.primary:
                        await fail_over(proxy)
            await trio.sleep(0.01)

    monkeypatch.setattr(Cluster, "groups_written", no_groups)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch)
        yield ended
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("prepared", [False, True], ids=["text", "prepared"])
@pytest.mark.parametrize("before", ["DO 0", "SET autocommit = 0", "BEGIN"])
@pytest.mark.parametrize("sql", [READ, f"{READ} FOR UPDATE", UPDATE])
async def test_statement_reaches_two_servers_and_leaves_its_transaction_whole(
    servers, monkeypatch, sql, before, prepared
):
    servers.change("DELETE FROM demo.t WHERE id > 3")
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await run(client, sql.replace("1e12", "1"), before, "INSERT INTO t VALUES (4, 'kept')")
        command = execution(await client.prepare(sql), []) if prepared else b"\x03" + sql.encode()
        async with deadly(proxy, monkeypatch) as ended:
            error = parse_error((await client.command(command))[-1])
        assert (error.errno, error.sqlstate, len(ended)) == (1317, "HY000", 2)
        [reported] = proxy.deadly
        assert f"{reported.digest} {LOST_TWICE}" in error.message
        assert "BENCHMARK(?" in reported.text
        await run(client, "SELECT * FROM t", "COMMIT")
        assert servers.primary.execute("SELECT v FROM demo.t WHERE id = 4") == (("kept",),)


async def test_each_statement_has_its_own_two_servers(servers, monkeypatch):
    async with cluster(servers) as proxy, raw_client(proxy) as client, deadly(proxy, monkeypatch) as ended:
        for count in (2, 4):
            assert (errno_of(await client.query(UPDATE)), len(ended)) == (1317, count)


async def test_replayed_statement_reaches_two_servers(servers, monkeypatch):
    servers.change("CREATE OR REPLACE TABLE demo.amount SELECT 1 AS n")
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await run(client, "BEGIN", "UPDATE t SET v = BENCHMARK(1 * (SELECT n FROM amount), id + 1)")
        async with deadly(proxy, monkeypatch) as ended:
            await fail_over(proxy, "ALTER TABLE amount MODIFY n BIGINT", "UPDATE amount SET n = 1e12")
            error = parse_error((await client.query("COMMIT"))[-1])
        assert (error.errno, len(ended), len(proxy.deadly)) == (1213, 2, 1)
        assert LOST_TWICE in error.message
