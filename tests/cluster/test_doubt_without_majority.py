"""A member in doubt that reaches only a member without a vote waits for the voters, and is not cloned."""

from contextlib import suppress

import pymysql
import pytest
import trio

from tests.support.cluster.commands import run
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until

pytestmark = pytest.mark.cluster

PROCEDURE = "CREATE PROCEDURE migrate() BEGIN CREATE TABLE made (id INT PRIMARY KEY); DO SLEEP(600); END"


async def migrate(cluster):
    with suppress(pymysql.MySQLError):
        await run(cluster, 1, ["CALL migrate()"])


async def test_leader_that_loses_its_majority_during_ddl_is_repaired_when_a_voter_returns():
    cluster = ClusterUnderTest(node_settings={3: {"node": {"voter": False}}})
    try:
        await cluster.start()
        await run(cluster, 1, [PROCEDURE])
        cluster.plant(1)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(migrate, cluster)
            await cluster.wait_row_count(2, "SHOW TABLES FROM demo LIKE 'made'", 1)
            await cluster.wait_settled(2, (await cluster.status_of(1)).log.commit_index)
            cluster.kill(2)
        await until(lambda: cluster.doubts(1), "node-1 to doubt its data")
        cluster.launch(2)
        await assert_identical(cluster)
        assert not cluster.was_cloned(1)
    finally:
        await cluster.stop()
        cluster.remove_files()
