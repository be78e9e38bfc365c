"""What clients wait for when the packets between nodes are dropped, and no connection is reset."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pymysql
import trio

from tests.network.network_cluster import MARKS, NetworkCluster, network_cluster
from tests.support.cluster.clients import Client
from tests.support.cluster.http import Http
from tests.support.cluster.proxy import rows
from tests.support.process_list import AS_SENT
from tests.support.waiting import TIMEOUT, until_equal
from wolfscale.demo.plan import Settings
from wolfscale.mysql.literals import literal

pytestmark = MARKS

SETUP = (
    "CREATE TABLE demo.counters (id INT PRIMARY KEY, number INT NOT NULL)",
    "INSERT INTO demo.counters VALUES (1, 0), (2, 0)",
)
COUNT = "UPDATE counters SET number = number + 1 WHERE id = {}"
NUMBERS = "SELECT number FROM demo.counters ORDER BY id"
NOT_EXECUTED, LOCK_WAIT_TIMEOUT, ROLLED_BACK, UNKNOWN = 1290, 1205, 1213, 1180
WRITE_WAIT_MS = 3000
REFUSALS = 25
"""If each of them waited for `WRITE_WAIT_MS`, together they would take longer than `TIMEOUT`."""


@asynccontextmanager
async def _prepared(settings: Settings | None = None) -> AsyncIterator[tuple[NetworkCluster, int, list[int]]]:
    """Yield a cluster with the table, its leader and its followers."""
    async with network_cluster(settings=settings) as cluster:
        await cluster.on_writable(SETUP)
        await cluster.wait_level()
        leader = await cluster.wait_writable()
        yield cluster, leader, cluster.followers(leader)


async def _session(cluster: NetworkCluster, number: int, *statements: str) -> Client:
    client = await trio.to_thread.run_sync(cluster.clients.connect, number)
    for statement in statements:
        await trio.to_thread.run_sync(rows, client, statement)
    return client


async def _outcome(client: Client, sql: str) -> Any:
    """Return a statement's rows, or the number of its error."""
    try:
        return await trio.to_thread.run_sync(rows, client, sql, abandon_on_cancel=True)
    except pymysql.err.MySQLError as error:
        return error.args[0]


async def _expect(client: Client, sql: str, outcome: object) -> None:
    assert await _outcome(client, sql) == outcome, sql


async def _wait_running(cluster: NetworkCluster, leader: int, text: str) -> None:
    running = f"SELECT 1 FROM information_schema.PROCESSLIST WHERE {AS_SENT} = {literal(text)}"
    await cluster.wait_row_count(leader, running, 1)


async def test_requests_that_wait_for_a_leader_which_is_cut_off_are_served_by_the_next() -> None:
    async with _prepared() as (cluster, leader, [one, other]):
        strong = "SET wolfscale_consistency = 'strong'"
        reader = await _session(cluster, one, strong, NUMBERS)
        definer = await _session(cluster, other, "CREATE TABLE first (id INT PRIMARY KEY)")
        http = Http(cluster)
        await http.rows(other, NUMBERS, consistency="strong")

        async def read_over_http() -> None:
            assert await http.rows(other, NUMBERS, consistency="strong") == [[0], [0]]

        cluster.network.isolate(leader)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_expect, reader, NUMBERS, [(0,), (0,)])
            nursery.start_soon(_expect, definer, "CREATE TABLE second (id INT PRIMARY KEY)", [])
            nursery.start_soon(read_over_http)
        await _expect(definer, COUNT.format(1), [])
        await _expect(reader, NUMBERS, [(1,), (0,)])
        for client in (reader, definer):
            client.close()


async def test_node_that_is_cut_off_refuses_all_without_waiting_until_it_hears_a_leader() -> None:
    async with _prepared({"proxy": {"write_wait_ms": WRITE_WAIT_MS}}) as (cluster, leader, [lost, _]):
        in_flight = await _session(cluster, lost, COUNT.format(1))
        writer = await _session(cluster, lost)
        reader = await _session(cluster, lost, "SET wolfscale_consistency = 'strong'")
        http, insert = (
            Http(cluster),
            {"table": "counters", "database": "demo", "values": {"id": 3, "number": 0}},
        )

        cluster.network.isolate(lost)
        await _expect(in_flight, COUNT.format(1), UNKNOWN)
        with trio.fail_after(TIMEOUT):
            for _ in range(REFUSALS):
                await _expect(writer, COUNT.format(2), NOT_EXECUTED)
                await _expect(writer, "CREATE TABLE refused (id INT PRIMARY KEY)", NOT_EXECUTED)
                for client in (writer, reader):
                    await _expect(client, NUMBERS, NOT_EXECUTED)
                assert (await http.post(lost, "/write/insert", insert)).status == 503
        await _expect(writer, f"/* wolfscale_consistency = node */ {NUMBERS}", [(1,), (0,)])

        cluster.network.heal()
        await until_equal(
            lambda: _outcome(writer, "SHOW WOLFSCALE STATUS LIKE '%writable'"), [("Wolfscale_writable", "ON")]
        )
        for client in (in_flight, writer):
            await _expect(client, COUNT.format(2), [])
        await http.done(lost, "/write/insert", insert)
        # The statement that was in flight was dropped with its connection, and is not delivered late.
        assert await cluster.query(leader, NUMBERS) == ((1,), (2,), (0,))
        for client in (in_flight, writer, reader):
            client.close()


async def test_locks_held_through_a_node_are_kept_while_it_is_stopped_and_released_when_it_is_lost() -> None:
    async with _prepared() as (cluster, leader, [node, _]):
        holder = await _session(cluster, node, "BEGIN", COUNT.format(1))
        waiter = await _session(cluster, leader, "SET innodb_lock_wait_timeout = 6")
        cluster.pause(node)
        await _expect(waiter, COUNT.format(1), LOCK_WAIT_TIMEOUT)
        cluster.resume(node)
        await _expect(holder, "COMMIT", [])

        await _expect(holder, "BEGIN", [])
        await _expect(holder, COUNT.format(1), [])
        # A response that is on its way turns TCP's keepalive off: the leader sends one after the cut.
        gate = "DO GET_LOCK('gate', 60)"
        await _expect(waiter, gate, [])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_outcome, holder, gate)
            await _wait_running(cluster, leader, gate)
            cluster.network.isolate(node)
            await _expect(waiter, "DO RELEASE_LOCK('gate')", [])
            await _expect(waiter, COUNT.format(1), [])
            cluster.network.heal()
        assert await cluster.query(leader, NUMBERS) == ((2,), (0,))
        for client in (holder, waiter):
            client.close()
