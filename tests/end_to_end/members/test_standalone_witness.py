"""`wolfscale proxy` beside a witness, whose vote makes leaders and which nobody reads at."""

from functools import partial

import pytest
import trio

from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import reads_at, rows, standalone_proxy, status
from tests.support.cluster.witness import WITNESS, two_servers_and_a_witness
from tests.support.waiting import until, until_equal
from wolfscale.demo.conditions import level

pytestmark = pytest.mark.cluster


async def until_all_read_at(clients: list[Client], name: str) -> None:
    for client in clients:
        await until_equal(partial(trio.to_thread.run_sync, reads_at, client), name)


async def run(client: Client, sql: str) -> list[tuple[object, ...]]:
    return await trio.to_thread.run_sync(rows, client, sql)


async def test_witness_is_not_read_at_and_the_leader_of_its_vote_is_followed() -> None:
    async with (
        two_servers_and_a_witness() as cluster,
        standalone_proxy(cluster, peers=(WITNESS, 1), servers=2) as proxy,
    ):
        first, second = cluster.node(1).name, cluster.node(2).name
        clients = await proxy.clients(4)
        await until_all_read_at(clients, second)
        await run(clients[0], "CREATE TABLE witnessed (id INT PRIMARY KEY)")
        for number, client in enumerate(clients):
            await run(client, f"INSERT INTO witnessed VALUES ({number})")
            assert await run(client, "SELECT COUNT(*) FROM witnessed") == [(number + 1,)]
        await until(lambda: "a node does not accept standalone proxies" in proxy.log, lambda: proxy.log)
        cluster.kill(1)
        assert await cluster.wait_successor(1) == 2
        # The witness has voted for it, and no other server is left.
        for number, client in enumerate(clients):
            await run(client, f"INSERT INTO witnessed VALUES ({number + 10})")
            assert await run(client, "SELECT COUNT(*) FROM witnessed") == [(number + 5,)]
        assert await trio.to_thread.run_sync(status, clients[0], "leader") == second
        await until_all_read_at(clients, "leader")
        cluster.launch(1)
        await cluster.wait_for(level(1, 2), "the killed node to catch up")
        await until_all_read_at(clients, first)
        for client in clients:
            assert await run(client, "SELECT COUNT(*) FROM witnessed") == [(8,)]
            client.close()
        assert proxy.log.count("a node does not accept standalone proxies") == 1
