"""Nodes that are cut off say so to load balancers, and serve old rows only where those were chosen."""

from functools import partial

import pymysql
import pytest
import trio

from tests.network.network_cluster import MARKS, network_cluster
from tests.support.cluster.clients import Client
from tests.support.cluster.commands import run
from tests.support.cluster.health import get, wait_health, wait_left_out
from tests.support.cluster.http import Http
from tests.support.cluster.proxy import reads_at, rows, status
from tests.support.waiting import until
from wolfscale.demo.accounts import ACCOUNT, PASSWORD

pytestmark = MARKS

TABLE = "CREATE TABLE demo.news (id INT PRIMARY KEY)"
QUERY = "SELECT COUNT(*) FROM demo.news"
BOUNDED = {"proxy": {"consistency": "node", "max_staleness_seconds": 4, "write_wait_ms": 1000}}
PER_USER = {"user_consistency": {"reports": "node"}, "write_wait_ms": 3000}
ACCOUNTS = [f"GRANT SELECT ON demo.* TO {user} IDENTIFIED BY '{PASSWORD}'" for user in ("clerk", "reports")]


async def _count(client: Client) -> int:
    [(count,)] = await trio.to_thread.run_sync(rows, client, QUERY)
    return int(count)


async def _wait_local_reads(client: Client) -> None:
    async def reads_locally() -> bool:
        return await trio.to_thread.run_sync(reads_at, client) != "leader"

    await until(reads_locally)


async def test_follower_that_cannot_dial_out_is_left_out_and_bounds_its_reads() -> None:
    async with network_cluster(3, node_settings={2: BOUNDED}) as cluster:
        leader, bounded, other = cluster.numbers
        assert await cluster.wait_writable() == leader
        await cluster.on_writable([TABLE])
        await cluster.wait_level()
        connect, http = cluster.clients.connect, Http(cluster)
        with connect(bounded) as client, connect(bounded) as in_transaction:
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
            assert (await get(cluster, other, "/health"))[0] == 200

            cluster.network.heal()
            await wait_health(cluster, bounded, 200)
            await _wait_local_reads(client)
            await cluster.wait_level()
            assert await _count(client) == 1


async def test_follower_that_is_cut_off_refuses_reads_and_logins_unless_old_rows_are_chosen() -> None:
    async with network_cluster(3, settings={"proxy": PER_USER}) as cluster:
        await cluster.on_writable([TABLE, *ACCOUNTS])
        await cluster.wait_level()
        leader = await cluster.wait_writable()
        lost = cluster.followers(leader)[0]
        http = Http(cluster)

        async def log_in(user: str) -> Client:
            return await trio.to_thread.run_sync(partial(cluster.clients.connect, lost, user=user))

        with await log_in("clerk") as client:
            assert [await _count(client) for _ in range(3)] == [0, 0, 0]
            cluster.network.isolate(lost)
            await run(cluster, leader, ["INSERT INTO demo.news VALUES (1)"])

            with pytest.raises(pymysql.err.OperationalError, match=r"1290.*wolfscale_consistency"):
                await _count(client)
            assert (await http.post(lost, "/query", {"sql": QUERY})).status == 503
            with pytest.raises(pymysql.err.OperationalError, match="1290"):
                await log_in("clerk")
            with await log_in(ACCOUNT) as administrator:
                assert status(administrator, "writable") == "OFF"
                with pytest.raises(pymysql.err.OperationalError, match="1290"):
                    await _count(administrator)

            with await log_in("reports") as reports:
                assert await _count(reports) == 0
            rows(client, "SET wolfscale_consistency = 'node'")
            assert await _count(client) == 0
            assert await http.rows(lost, QUERY, consistency="eventual") == [[0]]

            rows(client, "SET wolfscale_consistency = 'cluster'")
            cluster.network.heal()
            await wait_health(cluster, lost, 200)
            assert await _count(client) == 1
