"""A recovery drops the copy of a table that the killed server, or a donor, was altering."""

import pytest
import trio

from tests.support.held_alters import PROCESSES
from tests.support.replication.clones import clone
from tests.support.single_server import fresh_node, run_until_killed, scratch_node
from tests.support.waiting import until

pytestmark = pytest.mark.mariadb

SCHEMA = ("SET sql_log_bin = 0", "CREATE DATABASE `grün-1`", "USE `grün-1`", "CREATE TABLE up (id INT KEY)")


@pytest.mark.parametrize(
    "definition", ["(n INT, up INT REFERENCES up (id))", "(n INT, up INT) PARTITION BY HASH (n) PARTITIONS 2"]
)
@pytest.mark.parametrize("is_logged", [False, True], ids=["in memory", "in the redo log"])
async def test_fact_16_recovery_drops_the_copy_of_an_alter(definition, is_logged):
    async with fresh_node() as node, trio.open_nursery() as nursery:
        await node.boot()
        database = node.database
        async with await database.connect() as altering, await database.connect() as reader:
            for statement in (*SCHEMA, f"CREATE TABLE t {definition}", "INSERT INTO up VALUES (1)"):
                await altering.query(statement)
            await altering.query("INSERT INTO t VALUES (1, 1)")
            await database.flush_engine_logs()
            for statement in ("BEGIN", "SELECT * FROM `grün-1`.t"):
                await reader.query(statement)
            nursery.start_soon(run_until_killed, altering, "ALTER TABLE t MODIFY n BIGINT, LOCK = SHARED")
            await until(lambda: database.value(f"{PROCESSES} state LIKE 'Waiting for table meta%'"))
            if is_logged:
                await database.flush_engine_logs()
            assert list(database.data_directory.glob("*/#sql-alter*"))
            await node.crash()
        assert list(database.data_directory.glob("*/#sql-alter*")) == []
        async with await database.connect() as client:
            for statement in ("SET sql_log_bin = 0", "USE `grün-1`", "DELETE FROM t", "DELETE FROM up"):
                assert (await client.query(statement)).affected_rows == statement.startswith("DELETE")


async def test_clone_during_an_alter_can_add_the_same_foreign_key():
    key = "ALTER TABLE t ADD CONSTRAINT to_up FOREIGN KEY (up) REFERENCES up (id)"
    endless = "ADD h CHAR(128) AS (SHA2(REPEAT(n, 1000000), 512)) PERSISTENT"
    async with fresh_node() as donor, scratch_node(donor.log) as recipient:
        await donor.boot()
        async with donor.primary(5) as primary, await primary.client() as altering:
            for statement in (*SCHEMA, "CREATE TABLE t (n INT, up INT)"):
                await altering.query(statement)
            await altering.query("INSERT INTO t (n) SELECT seq FROM seq_1_to_99999")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(run_until_killed, altering, f"{key}, {endless}")
                await until(lambda: donor.database.value(f"{PROCESSES} state = 'copy to tmp table'"))
                await clone(donor, recipient, lambda: 5)
                await donor.database.sessions.kill(altering.connection_id)
        await recipient.boot()
        async with await recipient.database.connect() as client:
            for statement in ("SET sql_log_bin = 0", "USE `grün-1`", key):
                await client.query(statement)
            assert (await client.query("SELECT COUNT(*) FROM t")).value == "99999"
