"""A query that kills each MariaDB on which it runs kills two, and the log and status name it."""

import pymysql
import pytest
import trio

from tests.support.cluster.http import Http
from tests.support.cluster.proxy import standalone_proxy
from tests.support.waiting import until
from wolfscale.mysql.errors import ServerError

pytestmark = pytest.mark.cluster

REPORT = "SELECT BENCHMARK(1e12, id + 1) FROM demo.deadly"
RUNNING = (
    "SELECT id FROM information_schema.processlist WHERE info LIKE 'SELECT %FROM demo.deadly' "
    "AND command IN ('Query', 'Execute') AND time_ms > 100"
)
LOST_TWICE = "was in flight on two servers that were lost"


async def by_sql(cluster, node):
    async with await cluster.clients.open(node) as client:
        with pytest.raises(ServerError) as failure:
            await client.query(REPORT)
        assert failure.value.errno == 1317
        assert await client.value("SELECT COUNT(*) FROM deadly") == "1"
    return failure.value.message


async def by_http(cluster, node):
    reply = await Http(cluster).post(node, "/query", {"sql": REPORT})
    assert reply.problem == (500, "servers_lost", None)
    return reply.body["message"]


@pytest.mark.parametrize(("send", "user"), [(by_sql, "app"), (by_http, "wolfscale_api")])
async def test_query_kills_two_servers_and_is_named(cluster, send, user):
    await cluster.on_writable(["CREATE OR REPLACE TABLE demo.deadly (id INT PRIMARY KEY) SELECT 1 AS id"])
    await cluster.wait_level()
    node, other = cluster.followers(await cluster.wait_writable())
    killed = []

    async def kill_when_it_runs(number):
        await until(lambda: cluster.query(number, RUNNING))
        killed.append(number)
        await cluster.kill_server(number)

    async with trio.open_nursery() as nursery:
        for number in cluster.numbers:
            nursery.start_soon(kill_when_it_runs, number)
        message = await send(cluster, node)
        nursery.cancel_scope.cancel()
    assert len(killed) == 2

    async def named():
        members = (await cluster.status_of(other)).members
        return [each for member in members for each in member.host.deadly_statements if each.user == user]

    [statement] = await until(named)
    assert statement.text == "SELECT BENCHMARK(?, id + ?) FROM demo.deadly"
    assert f"{statement.digest} {LOST_TWICE}" in message
    await until(lambda: f"{LOST_TWICE} digest={statement.digest}" in cluster.log_tail(node, 1000))
    await cluster.wait_serving()


async def test_query_killed_at_a_servers_socket_ends_with_its_session(cluster):
    await cluster.on_writable(["CREATE OR REPLACE TABLE demo.deadly (id INT PRIMARY KEY) SELECT 1 AS id"])
    await cluster.wait_level()
    node = cluster.followers(await cluster.wait_writable())[0]

    async def kill_when_it_runs(number):
        while True:
            [(id,)] = await until(lambda: cluster.query(number, RUNNING))
            killed.append(number)
            await cluster.query(number, f"KILL {id}")

    def report(connect, sql):
        with connect() as client, pytest.raises(pymysql.OperationalError, match="2013"):
            client.query(sql)

    async with standalone_proxy(cluster) as proxy:
        for connect in (lambda: cluster.clients.connect(node), proxy.connect):
            for sql in (REPORT, REPORT.replace("SELECT", "SELECT SQL_CALC_FOUND_ROWS")):
                killed = []
                async with trio.open_nursery() as nursery:
                    for number in cluster.numbers:
                        nursery.start_soon(kill_when_it_runs, number)
                    await trio.to_thread.run_sync(report, connect, sql)
                    nursery.cancel_scope.cancel()
                assert len(killed) == 1
