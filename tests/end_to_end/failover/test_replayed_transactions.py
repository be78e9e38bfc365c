"""Transactions that stay open during a planned switchover continue on the new leader."""

import pymysql
import pytest
import trio

from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.http import Http
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.proxy.pair import rows

pytestmark = pytest.mark.cluster


async def test_open_transactions_at_a_switch_over_are_applied_once(cluster: ClusterUnderTest) -> None:
    run, leader = trio.to_thread.run_sync, await cluster.wait_writable()
    await cluster.on_writable(
        [
            "CREATE OR REPLACE TABLE demo.replayed (id INT AUTO_INCREMENT PRIMARY KEY, node INT)",
            "CREATE OR REPLACE TABLE demo.at_once (id INT PRIMARY KEY) ENGINE = MyISAM",
        ]
    )
    await cluster.wait_level()
    successor, other = cluster.followers(leader)
    clients = {node: await run(cluster.clients.connect, node) for node in cluster.numbers}
    unsafe = await run(cluster.clients.connect, other)
    seen = []
    for node, client in clients.items():
        await run(client.begin)
        seen += await run(rows, client, f"INSERT INTO replayed (node) VALUES ({node}) RETURNING id, node")
    await run(unsafe.begin)
    await run(rows, unsafe, "DELETE FROM replayed WHERE id = 0")
    await run(rows, unsafe, "INSERT INTO at_once SELECT COUNT(*) FROM at_once")

    await Http(cluster).done(leader, "/cluster/leader", {"to": cluster.node(successor).name})

    for client in clients.values():
        await run(client.commit)
        client.close()
    with pytest.raises(pymysql.err.OperationalError, match="1213"):
        await run(unsafe.commit)
    assert await run(rows, unsafe, "SELECT * FROM replayed ORDER BY id FOR UPDATE") == seen
    assert await run(rows, unsafe, "SELECT * FROM at_once FOR UPDATE") == [(0,)]
    unsafe.close()
    await cluster.wait_serving()
    await assert_identical(cluster)
