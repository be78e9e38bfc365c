"""A row lock has one holder, whichever proxies the sessions use and however the leader changes."""

import os
import signal
from contextlib import AsyncExitStack

import pytest

from tests.support.cluster.http import Http
from tests.support.cluster.proxy import standalone_proxy
from tests.support.cluster.under_test import ClusterUnderTest
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.cluster import Part
from wolfscale.demo.plan import LOOPBACK
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ServerError

pytestmark = pytest.mark.cluster

TABLE = (
    "CREATE OR REPLACE TABLE demo.turns (id INT PRIMARY KEY, n INT) SELECT seq id, 0 n FROM demo.seq_0_to_3"
)
LOCK = "SELECT n FROM turns WHERE id = {} FOR UPDATE"
TIMED_OUT = "stopped waiting for replays"


async def holding(port: int, row: int) -> Connection:
    client = await Connection.connect(
        user=ACCOUNT, password=PASSWORD, host=LOOPBACK, port=port, database=DATABASE
    )
    await client.query("BEGIN")
    await client.query(LOCK.format(row))
    return client


def timeouts(cluster: ClusterUnderTest) -> int:
    return sum(cluster.node(number).log_path.read_text().count(TIMED_OUT) for number in cluster.numbers)


@pytest.mark.parametrize("loss", ["killed", "frozen"])
async def test_holders_on_all_proxies_keep_their_locks_and_the_lost_leader_is_not_waited_for(
    cluster: ClusterUnderTest, loss: str
) -> None:
    await cluster.on_writable([TABLE])
    leader, before = await cluster.wait_writable(), timeouts(cluster)
    followers = cluster.followers(leader)
    async with standalone_proxy(cluster) as proxy, AsyncExitStack() as stack:
        ports = [proxy.port, *(cluster.node(number).mysql_port for number in followers)]
        holders = [await stack.enter_async_context(await holding(port, n)) for n, port in enumerate(ports)]
        (cluster.kill if loss == "killed" else cluster.pause)(leader, Part.BOTH)
        await cluster.wait_successor(leader)
        async with await cluster.clients.open(followers[0]) as other:
            assert (await other.query("SELECT id FROM turns FOR UPDATE SKIP LOCKED")).rows == [("3",)]
        for holder in holders:
            await holder.query("COMMIT")
    assert timeouts(cluster) == before
    (cluster.launch if loss == "killed" else cluster.resume)(leader)
    await cluster.wait_serving()


async def test_proxy_that_hangs_delays_http_and_its_holder_gets_1213(cluster: ClusterUnderTest) -> None:
    await cluster.on_writable([TABLE])
    leader, before = await cluster.wait_writable(), timeouts(cluster)
    follower, _ = cluster.followers(leader)
    async with standalone_proxy(cluster) as proxy, await holding(proxy.port, 0) as late:
        os.kill(proxy.pid, signal.SIGSTOP)
        try:
            cluster.kill(leader, Part.BOTH)
            await cluster.wait_successor(leader)
            await Http(cluster).done(follower, "/write/insert", {"table": "turns", "values": {"id": 4}})
            assert timeouts(cluster) > before
        finally:
            os.kill(proxy.pid, signal.SIGCONT)
        with pytest.raises(ServerError, match="1213"):
            await late.query("COMMIT")
    cluster.launch(leader)
    await cluster.wait_serving()
