"""Scheduled events and `event_scheduler` come through a change of leader as through a restart of MariaDB."""

from functools import partial

import pymysql
import pytest
import trio

from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until, until_equal
from wolfscale.demo.accounts import PASSWORD
from wolfscale.replication.lifecycle.first_database import password_hash, superuser_statements

pytestmark = pytest.mark.cluster

RUNS = "SELECT name FROM demo.runs ORDER BY 1"
ENABLED = "SELECT name FROM mysql.event WHERE status = 'ENABLED' ORDER BY 1"


async def run(cluster: ClusterUnderTest, number: int, *statements: str) -> None:
    def execute() -> None:
        with cluster.clients.connect(number, user="chief", password=PASSWORD, database="demo") as client:
            for statement in statements:
                client.query(statement)

    await trio.to_thread.run_sync(execute)


async def crash(cluster: ClusterUnderTest, leader: int) -> int:
    cluster.kill(leader)
    successor = await cluster.wait_successor(leader)
    cluster.launch(leader)
    await cluster.wait_serving()
    return successor


async def test_events_and_the_scheduler_outlast_their_leader(cluster: ClusterUnderTest) -> None:
    await cluster.on_writable(superuser_statements("chief", password_hash(PASSWORD)))
    leader = await cluster.wait_writable()
    await run(
        cluster,
        leader,
        "CREATE TABLE runs (name VARCHAR(9))",
        "CREATE EVENT tidy ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM runs",
        "CREATE EVENT bonus ON SCHEDULE AT NOW() DO BEGIN INSERT runs VALUES ('bonus'); DO SLEEP(999); END",
    )
    await until_equal(partial(cluster.query, leader, RUNS), (("bonus",),))
    await until(
        partial(cluster.query, leader, "SELECT 1 FROM wolfscale.known_event WHERE event_name = 'bonus'")
    )
    # The lock keeps the leader from writing its record, so only the log has the statements.
    with cluster.clients.connect(leader, user="chief", password=PASSWORD) as holder:
        holder.query("BEGIN")
        holder.query("SELECT * FROM wolfscale.enabled_event FOR UPDATE")
        await run(
            cluster,
            leader,
            "BEGIN NOT ATOMIC EXECUTE IMMEDIATE CONCAT('ALTER EVENT tidy ', 'DISABLE'); END",
            "CREATE EVENT daily ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DO 1",
        )
        leader = await crash(cluster, leader)
    assert await cluster.query(leader, ENABLED) == (("daily",),)
    assert b"demo.bonus" in (await wolfscale("status", *config_of(cluster, leader)))[1]

    with pytest.raises(pymysql.MySQLError, match="ON or OFF"):
        await run(cluster, leader, "SET GLOBAL event_scheduler = DISABLED")
    await run(
        cluster,
        cluster.followers(leader)[0],
        "DROP EVENT bonus",
        "SET GLOBAL event_scheduler = OFF",
        "CREATE EVENT held ON SCHEDULE AT NOW() DO INSERT INTO runs VALUES ('held')",
    )
    is_final = "SELECT 1 FROM wolfscale.enabled_event WHERE schema_name = '' AND event_name LIKE '% 1 %'"
    await until(partial(cluster.query, leader, is_final))
    leader = await crash(cluster, leader)
    assert (await cluster.status_of(leader)).database.doubtful_events == ()
    assert await cluster.query(leader, RUNS) == (("bonus",),)
    await run(cluster, leader, "SET GLOBAL event_scheduler = ON")
    await until_equal(partial(cluster.query, leader, RUNS), (("bonus",), ("held",)))

    for value in ("OFF", "ON"):
        await run(cluster, leader, f"SET @value = '{value}'", "SET GLOBAL event_scheduler = @value")
        stored = await cluster.query(leader, "SELECT value FROM wolfscale.global_settings")
        assert stored == ((("OFF",),) if value == "OFF" else ())
        for number in cluster.numbers:
            scheduler = await cluster.query(number, "SELECT @@event_scheduler")
            assert scheduler == ((value if number == leader else "OFF",),)
