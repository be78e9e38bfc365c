"""A node or a standalone proxy that is stopped lets requests finish, until it gets a second signal."""

import os
import signal
import socket
from collections.abc import Awaitable, Callable
from functools import partial

import pymysql
import pytest
import trio

from tests.support.cluster.clients import Client
from tests.support.cluster.health import get, wait_health, wait_left_out
from tests.support.cluster.http import Http
from tests.support.cluster.proxy import reads_at, rows, standalone_proxy
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.process_list import AS_SENT
from tests.support.waiting import until
from wolfscale.demo.plan import LOOPBACK
from wolfscale.mysql.constants import Command

pytestmark = pytest.mark.cluster

# No test can wait this long, so a stop that ends has not ended by its timeout.
SETTINGS = {"proxy": {"drain_seconds": 3600}}
INSERT = "INSERT INTO drained () VALUES ()"
RUNNING = f"SELECT 1 FROM information_schema.processlist WHERE {AS_SENT} LIKE"
run = trio.to_thread.run_sync


async def prepared(cluster: ClusterUnderTest) -> int:
    await cluster.on_writable(["CREATE OR REPLACE TABLE demo.drained (id SERIAL)"])
    await cluster.wait_level()
    return await cluster.wait_writable()


async def finish_request_after(stop: Callable[[], None], client: Client) -> None:
    def is_closed() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((LOOPBACK, client.port)) != 0

    for sql in ("BEGIN", INSERT):
        await run(rows, client, sql)
    stop()
    await until(is_closed, every=0.3)
    for sql in (INSERT, "COMMIT", "SELECT 1", INSERT):
        await run(rows, client, sql)
    assert await run(rows, client, "SELECT COUNT(*) FROM drained") == [(3,)]


async def test_leader_transfers_leadership_and_serves_its_sessions_until_a_second_signal(
    cluster: ClusterUnderTest,
) -> None:
    old = await prepared(cluster)
    process_id = (await get(cluster, old, "/status"))[1]["process"]["process_id"]
    with cluster.clients.connect(old) as client:
        await finish_request_after(partial(os.kill, process_id, signal.SIGTERM), client)
        await wait_left_out(cluster, await cluster.wait_successor(old), {old})
        assert await wait_health(cluster, old, 503) == "this node is stopping"
        for query, status in (("prefer=any", 404), ("role=member&prefer=any", 404), ("role=member", 200)):
            assert (await get(cluster, old, f"/health?{query}"))[0] == status
        assert await cluster.terminate(old) == 0
        with pytest.raises(pymysql.OperationalError):
            rows(client, INSERT)
    cluster.launch(old)
    await cluster.wait_serving()


async def test_follower_finishes_an_http_request_and_sends_standalone_reads_away(
    cluster: ClusterUnderTest,
) -> None:
    leader = await prepared(cluster)

    async def write() -> None:
        body = {"database": "demo", "table": "drained", "values": {"id": 1}}
        reply = await Http(cluster).post(number, "/write/insert", body)
        assert (reply.status, reply.headers.get("connection")) == (200, "close"), reply

    waiting = f"{RUNNING} 'INSERT%drained%'"
    async with standalone_proxy(cluster) as proxy:
        with proxy.connect() as reader, cluster.clients.connect(leader) as holder:
            await until(lambda: reads_at(reader) != "leader")
            name = reads_at(reader)
            number = int(name.removeprefix("node-"))
            rows(reader, "START TRANSACTION READ ONLY")
            rows(reader, "SELECT * FROM drained")
            rows(holder, "BEGIN")
            rows(holder, "INSERT INTO drained VALUES (1)")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(write)
                await until(partial(cluster.query, leader, waiting))
                nursery.start_soon(cluster.terminate, number)
                await wait_left_out(cluster, leader, {number})
                for sql in ("SELECT * FROM drained", "COMMIT"):
                    await run(rows, reader, sql)
                await until(lambda: not rows(reader, "SELECT * FROM drained") and reads_at(reader) != name)
                assert await cluster.query(number, "SELECT 1")
                rows(holder, "ROLLBACK")
    cluster.launch(number)
    await cluster.wait_serving()


async def interrupt_write_by(
    stop: Callable[[], Awaitable[object]], client: Client, cluster: ClusterUnderTest, leader: int
) -> None:
    """Stop while a write waits for a row, and check that its client learns that it was rolled back."""

    async def write() -> None:
        with pytest.raises(pymysql.OperationalError, match=r"1317.*interrupted and rolled back"):
            await run(rows, client, "UPDATE drained SET id = id + 100")

    waiting = partial(cluster.query, leader, f"{RUNNING} 'UPDATE drained%'")
    with client, cluster.clients.connect(leader) as holder:
        for sql in ("BEGIN", INSERT):
            rows(holder, sql)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(write)
            await until(waiting)
            await stop()
        assert not await waiting()


async def test_statement_that_outlasts_the_drain_is_interrupted(cluster: ClusterUnderTest) -> None:
    leader = await prepared(cluster)
    async with standalone_proxy(cluster, drain_seconds=1) as proxy:
        with proxy.connect() as stalled:
            rows(stalled, "SET net_write_timeout = 1")
            rows(stalled, "DO GET_LOCK('stalled', 0)")
            stalled._execute_command(Command.QUERY, "SELECT REPEAT('x', 1000) FROM seq_1_to_100000")
            assert (await cluster.query(leader, "SELECT GET_LOCK('stalled', 50)"))[0][0] in (1, "1")
        await interrupt_write_by(partial(run, proxy.terminate), proxy.connect(), cluster, leader)
    follower = next(number for number in cluster.numbers if number != leader)
    process_id = (await get(cluster, follower, "/status"))[1]["process"]["process_id"]

    async def signal_twice() -> None:
        os.kill(process_id, signal.SIGTERM)
        await wait_health(cluster, follower, 503)
        assert await cluster.terminate(follower) == 0

    await interrupt_write_by(signal_twice, cluster.clients.connect(follower), cluster, leader)
    cluster.launch(follower)
    await cluster.wait_serving()


async def test_standalone_proxy_serves_its_sessions_until_a_second_signal(cluster: ClusterUnderTest) -> None:
    await prepared(cluster)
    async with standalone_proxy(cluster, drain_seconds=3600) as proxy:
        client = proxy.connect()
        await finish_request_after(proxy.terminate, client)
    with client, pytest.raises(pymysql.OperationalError):
        rows(client, INSERT)
