"""A node or a standalone proxy that is stopped lets requests finish, until it gets a second signal."""

import os
import signal
import socket
from collections.abc import Callable
from functools import partial

import pymysql
import pytest
import trio

from tests.support.cluster.clients import Client
from tests.support.cluster.health import get, wait_health, wait_left_out
from tests.support.cluster.http import Http
from tests.support.cluster.proxy import reads_at, rows, standalone_proxy
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until
from wolfscale.demo.plan import LOOPBACK

pytestmark = pytest.mark.cluster

# No test can wait this long, so a stop that ends has not ended by its timeout.
SETTINGS = {"proxy": {"drain_seconds": 3600}}
INSERT = "INSERT INTO drained () VALUES ()"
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

    waiting = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'INSERT%drained%'"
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


async def test_standalone_proxy_serves_its_sessions_until_a_second_signal(cluster: ClusterUnderTest) -> None:
    await prepared(cluster)
    async with standalone_proxy(cluster, drain_seconds=3600) as proxy:
        client = proxy.connect()
        await finish_request_after(proxy.terminate, client)
    with client, pytest.raises(pymysql.OperationalError):
        rows(client, INSERT)
