"""A prepared XA transaction outlives the leader, and its session can end it on the next one."""

from typing import Any

import pymysql
import pytest
import trio

from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows
from tests.support.waiting import until

pytestmark = pytest.mark.mariadb

PREPARE = ("XA START 'x'", "INSERT INTO branches VALUES (1)", "XA END 'x'", "XA PREPARE 'x'")


def _prepare(connection: Any) -> int:
    """Leave a transaction prepared; returns the leader's id of the connection."""
    for statement in PREPARE:
        rows(connection, statement)
    [(leader_id,)] = rows(connection, "SELECT CONNECTION_ID() FROM information_schema.INNODB_TRX LIMIT 1")
    return int(leader_id)


async def _until_gone(servers: Pair, connection_id: int) -> None:
    find = f"SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = {connection_id}"
    await until(lambda: not servers.primary.execute(find))


@pytest.mark.parametrize("end", ["COMMIT", "ROLLBACK"])
async def test_prepared_transaction_is_ended_on_the_next_leader(servers: Pair, end: str) -> None:
    servers.primary.execute("CREATE OR REPLACE TABLE demo.branches (id INT PRIMARY KEY)")
    servers.catch_up()
    async with cluster(servers) as proxy:
        connection = await proxy.run(proxy.connect)
        leader_id = await proxy.run(_prepare, connection)
        servers.primary.execute(f"KILL {leader_id}")
        await _until_gone(servers, leader_id)
        proxy.change(term=2)
        await proxy.run(connection.ping, False)
        await proxy.run(rows, connection, f"XA {end} 'x'")
        assert len(await proxy.run(rows, connection, "SELECT * FROM branches")) == (end == "COMMIT")
        assert proxy.listener.statistics.transactions_lost == 0
        connection.close()


async def test_transaction_after_a_prepared_one_is_lost_with_its_leader(servers: Pair) -> None:
    servers.primary.execute("CREATE OR REPLACE TABLE demo.branches (id INT PRIMARY KEY)")
    servers.catch_up()
    async with cluster(servers) as proxy:
        connection = await proxy.run(proxy.connect)
        await proxy.run(_prepare, connection)
        for statement in ("XA ROLLBACK 'x'", "XA START 'y'", "INSERT INTO branches VALUES (2)"):
            await proxy.run(rows, connection, statement)
        proxy.change(term=2)
        with pytest.raises(pymysql.err.OperationalError) as failure:
            await proxy.run(rows, connection, "XA END 'y'")
        assert failure.value.args[0] == 1213
        connection.close()


async def test_end_of_a_prepared_transaction_that_a_demoted_leader_refuses_runs_on_the_next_one(
    servers: Pair,
) -> None:
    servers.primary.execute(
        "CREATE OR REPLACE TABLE demo.branches (id INT PRIMARY KEY)",
        f"CREATE OR REPLACE USER plain@'%' IDENTIFIED BY '{PASSWORD}'",
        "GRANT ALL ON demo.* TO plain@'%'",
        "GRANT PROCESS ON *.* TO plain@'%'",
    )
    servers.catch_up()
    async with cluster(servers) as proxy:
        connection = await proxy.run(lambda: proxy.connect(user="plain"))
        leader_id = await proxy.run(_prepare, connection)
        servers.primary.execute("SET GLOBAL read_only = 1")
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(proxy.run, rows, connection, "XA COMMIT 'x'")
                await proxy.until_sessions(lambda found: "Waiting for a leader" in str(found))
                servers.primary.execute("SET GLOBAL read_only = 0")
                await _until_gone(servers, leader_id)
                proxy.change(term=2)
        finally:
            servers.primary.execute("SET GLOBAL read_only = 0")
        assert await proxy.run(rows, connection, "SELECT * FROM branches") == [(1,)]
        connection.close()
