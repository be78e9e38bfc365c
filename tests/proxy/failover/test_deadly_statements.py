"""A statement that ends each server on which it runs reaches two, however it is retried or replayed."""

from contextlib import asynccontextmanager

import pytest
import trio

from tests.support.proxy.pair import Cluster, cluster
from tests.support.proxy.raw_client import execution, raw_client
from tests.support.proxy.replays import errno_of, fail_over, run
from tests.support.waiting import until
from wolfscale.common.reports.deadly_statements import Ending
from wolfscale.mysql.errors import ConnectionLost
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


async def end_connection(proxy, ending):
    """End the connection that runs the endless statement, for a reason that its node will tell."""
    servers = (proxy.pair.replica, proxy.pair.primary)
    [(server, id)] = await until(lambda: [(each, id) for each in servers for (id,) in each.execute(RUNNING)])
    proxy.endings = {id: ending}
    server.execute(f"KILL {id}")
    await until(lambda: (id,) not in server.execute("SELECT id FROM information_schema.processlist"))


async def start(client, sql, *, relayed):
    if relayed:
        await run(client, sql.replace("1e12", "1"))
    await client.send(b"\x03" + sql.encode())


@pytest.mark.parametrize("relayed", [False, True])
@pytest.mark.parametrize("leads", [False, True])
@pytest.mark.parametrize("sql", [READ, f"{READ} FOR UPDATE"])
async def test_statement_killed_at_its_servers_socket_ends_with_its_session(servers, sql, leads, relayed):
    async with cluster(servers, leads=leads) as proxy, raw_client(proxy) as client:
        await start(client, sql, relayed=relayed)
        await end_connection(proxy, Ending.KILL)
        with pytest.raises(ConnectionLost):
            await client.packets.read()
        assert (proxy.deadly, servers.primary.execute(RUNNING)) == ([], ())


@pytest.mark.parametrize("relayed", [False, True])
async def test_each_death_of_a_single_server_counts_and_nothing_else(servers, relayed):
    async with cluster(servers, leads=True) as proxy, raw_client(proxy) as client:
        await start(client, READ, relayed=relayed)
        for ending in (Ending.NODE, Ending.PROCESS, Ending.LINK, Ending.NODE, Ending.PROCESS):
            await end_connection(proxy, ending)
        assert LOST_TWICE in parse_error(await client.packets.read()).message


async def test_broken_links_to_a_leader_that_stays_are_no_lost_servers(servers):
    async with cluster(servers) as proxy, raw_client(proxy) as client, trio.open_nursery() as links:
        await start(client, READ.replace("SELECT", "SELECT SQL_CALC_FOUND_ROWS"), relayed=False)
        await end_connection(proxy, Ending.PROCESS)
        for _ in range(2):
            [(id,)] = await until(lambda: servers.primary.execute(RUNNING))
            proxy.endings = {id: Ending.KILL}  # The statement may have ended before its node is asked.
            proxy.link.close()
            proxy.link_to_leader(links)
            servers.primary.execute(f"KILL {id}")
            await until(lambda old=(id,): old not in servers.primary.execute(RUNNING))
        [(id,)] = await until(lambda: servers.primary.execute(RUNNING))
        servers.primary.execute(f"KILL QUERY {id}")
        await client.read_response(3)
        assert proxy.deadly == []
        links.cancel_scope.cancel()
