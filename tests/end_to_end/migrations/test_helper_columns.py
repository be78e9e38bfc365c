"""The leader drops the helper columns of an ALTER TABLE whose session or leader has died."""

from functools import partial

import pymysql
import pytest
import trio

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.leftovers import HELPER_COLUMNS
from tests.support.process_list import AS_SENT
from tests.support.waiting import TIMEOUT, until, until_equal
from wolfscale.demo import Part

pytestmark = pytest.mark.cluster

COLUMNS = "SELECT column_name FROM information_schema.columns WHERE table_name = 'halted'"
WAITING = f"SELECT id FROM information_schema.processlist WHERE {AS_SENT} LIKE 'UPDATE `halted`%'"
# Computing this default for every row takes minutes.
ALTER = "ALTER TABLE halted ADD u TEXT DEFAULT SHA2(REPEAT(UUID(), 400000), 512)"


@pytest.mark.parametrize("victim", ["session", "leader"])
async def test_interrupted_alter_leaves_no_helper_column(cluster: ClusterUnderTest, victim: str) -> None:
    await cluster.on_writable(["CREATE OR REPLACE TABLE demo.halted SELECT seq i FROM demo.seq_1_to_5000"])
    leader = await cluster.wait_writable()

    def alter() -> None:
        with cluster.clients.connect(cluster.followers(leader)[0]) as client, pytest.raises(pymysql.Error):
            client.query(ALTER)

    with trio.fail_after(TIMEOUT):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.to_thread.run_sync, alter)
            waiting = await until(lambda: cluster.query(leader, WAITING), "the ALTER to wait")
            if victim == "session":
                await cluster.query(leader, f"KILL {waiting[0][0]}")
            else:
                cluster.kill(leader, Part.BOTH)
    if victim == "leader":
        cluster.launch(leader)
    await cluster.wait_level()
    for number in cluster.numbers:
        await until_equal(partial(cluster.query, number, COLUMNS), (("i",),))


async def test_dropping_helper_columns_keeps_values_that_depend_on_the_time_zone(cluster):
    await cluster.on_writable(["GRANT ALL ON *.* TO zone_admin@'%' IDENTIFIED BY 'secret'"])
    leader = await cluster.wait_writable()

    def run(*statements):
        with cluster.clients.connect(leader, user="zone_admin", password="secret") as client:
            for statement in statements:
                client.query(statement)

    try:
        run(
            "SET GLOBAL time_zone = '-07:00'",
            "SET time_zone = '-07:00'",
            # Only an ALTER that copies the table computes the column again.
            "CREATE OR REPLACE TABLE halted (i TIMESTAMP NULL, h INT AS (HOUR(i)) STORED) ENGINE=Aria",
            "INSERT halted (i) VALUES ('2026-01-01 10:00')",
            f"ALTER TABLE halted {HELPER_COLUMNS}",
        )
        await cluster.wait_level()
        for number in cluster.numbers:
            await until_equal(partial(cluster.query, number, f"{COLUMNS} ORDER BY 1"), (("h",), ("i",)))
            assert await cluster.query(number, "SELECT h FROM demo.halted") == ((10,),)
    finally:
        run("SET GLOBAL time_zone = DEFAULT", "DROP USER zone_admin")
