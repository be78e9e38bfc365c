"""The log's size limit holds on servers and on a witness, and costs no write."""

import pytest
import trio

from tests.support.cluster.bulk import insert_bulk
from tests.support.cluster.witness import two_servers_and_a_witness

pytestmark = pytest.mark.cluster


async def test_log_beyond_its_size_is_purged_everywhere_and_a_failover_loses_nothing() -> None:
    async with two_servers_and_a_witness({"wal": {"segment_size_mb": 1, "max_size_mb": 2}}) as cluster:
        leader = await cluster.wait_writable()
        await cluster.on_writable(["CREATE TABLE demo.bulk (number INT PRIMARY KEY, data LONGBLOB)"])
        created = (await cluster.status_of(leader)).log.last_index
        await trio.to_thread.run_sync(insert_bulk, cluster, leader, 12)
        query = "SELECT number, MD5(data) FROM demo.bulk ORDER BY number"
        rows = await cluster.query(leader, query)
        await cluster.wait_for(
            lambda statuses: all(status and status.log.first_index > created for status in statuses.values()),
            "all members to purge their logs",
        )
        cluster.kill(leader)
        assert await cluster.query(await cluster.wait_successor(leader), query) == rows
