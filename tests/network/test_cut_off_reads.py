"""Nodes that are cut off say so to load balancers, and serve no reads beyond `max_staleness_seconds`."""

import pymysql
import pytest
import trio

from tests.network.network_cluster import MARKS, network_cluster
from tests.support.cluster.clients import Client
from tests.support.cluster.health import get, wait_health, wait_left_out
from tests.support.cluster.http import Http
from tests.support.cluster.proxy import reads_at, rows
from tests.support.waiting import until

pytestmark = MARKS

QUERY = "SELECT COUNT(*) FROM demo.news"
BOUNDED = {"proxy": {"max_staleness_seconds": 4, "write_wait_ms": 1000}}


async def _count(client: Client) -> int:
    [(count,)] = await trio.to_thread.run_sync(rows, client, QUERY)
    return int(count)


async def _wait_local_reads(client: Client) -> None:
    async def reads_locally() -> bool:
        return await trio.to_thread.run_sync(reads_at, client) != "leader"

    await until(reads_locally)


async def test_follower_that_cannot_dial_out_is_left_out_and_bounds_its_reads() -> None:
    async with network_cluster(3, node_settings={2: BOUNDED}) as cluster:
        leader, bounded, unbounded = cluster.numbers
        assert await cluster.wait_writable() == leader
        await cluster.on_writable(["CREATE TABLE demo.news (id INT PRIMARY KEY)"])
        await cluster.wait_level()
        connect, http = cluster.clients.connect, Http(cluster)
        with connect(bounded) as client, connect(bounded) as in_transaction, connect(unbounded) as other:
            await _wait_local_reads(client)
            # From the second time on, the relay's engine passes the query on by itself.
            assert [await _count(client) for _ in range(3)] == [0, 0, 0]
            in_transaction.query("START TRANSACTION READ ONLY")

            cluster.network.block_dialling(bounded)
            assert "leader" in await wait_health(cluster, bounded, 503)
            await wait_left_out(cluster, leader, {bounded})
            await cluster.on_writable(["INSERT INTO demo.news VALUES (1)"])
            with pytest.raises(pymysql.err.OperationalError, match=r"1290.*max_staleness_seconds"):
                await _count(client)
            with pytest.raises(pymysql.err.OperationalError, match="1290"):
                await _count(in_transaction)
            reply = await http.post(bounded, "/query", {"sql": QUERY, "consistency": "eventual"})
            assert reply.problem == (503, "no_leader", None)
            assert "max_staleness_seconds" in reply.body["message"]
            assert (await get(cluster, unbounded, "/health"))[0] == 200

            cluster.network.heal()
            await wait_health(cluster, bounded, 200)
            await _wait_local_reads(client)
            await cluster.wait_level()
            assert await _count(client) == 1

            cluster.network.isolate(unbounded)
            await cluster.wait_for(
                lambda statuses: (status := statuses[unbounded]) is not None and status.leader is None,
                f"node-{unbounded} to miss the leader",
            )
            assert await _count(other) == 1
