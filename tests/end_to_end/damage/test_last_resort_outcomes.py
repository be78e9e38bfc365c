"""A statement that the log lacks is not run again on data that the cluster has kept as a last resort."""

import pymysql
import pytest
import trio

from tests.support.cluster.proxy import rows, standalone_proxy
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import TIMEOUT
from wolfscale.demo.cluster import Part

pytestmark = pytest.mark.cluster

DROP = "DROP TABLE t"
"""A second run would give error 1051."""
WAITING = f"SELECT 1 FROM information_schema.processlist WHERE info LIKE '%{DROP}' AND state LIKE"


async def drop(proxy, errors):
    def run():
        with proxy.connect() as client:
            rows(client, DROP)

    try:
        await trio.to_thread.run_sync(run)
    except pymysql.MySQLError as error:
        errors.append(error.args[0])


async def test_ddl_that_only_the_kept_data_has_runs_once():
    alone, errors = ClusterUnderTest(1), []
    try:
        await alone.start()
        await alone.on_writable(["CREATE TABLE demo.t (id INT PRIMARY KEY)"])
        async with (
            standalone_proxy(alone, write_wait_ms=int(1000 * TIMEOUT)) as proxy,
            trio.open_nursery() as nursery,
        ):
            with await alone.admin(1) as holder:
                rows(holder, "LOCK TABLES demo.t READ")
                nursery.start_soon(drop, proxy, errors)
                await alone.wait_row_count(1, f"{WAITING} '%metadata lock'", 1)
                alone.pause(1, Part.NODE)
            await alone.wait_row_count(1, f"{WAITING} '%semi-sync%'", 1)
            alone.kill(1)
            alone.launch(1)
        await alone.wait_writable()
        assert errors == [1180]
        assert not await alone.query(1, "SHOW TABLES FROM demo LIKE 't'")
    finally:
        await alone.stop()
        alone.remove_files()
