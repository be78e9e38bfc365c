"""An ALTER TABLE that is logged in two phases, and a primary that dies between them."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.facts.facts_on_a_cluster import error_of, run_all
from tests.support.cluster.proxy import rows
from tests.support.mariadb import ScratchMariaDB
from tests.support.waiting import until_blocking

TABLE = ("CREATE OR REPLACE TABLE t35 (id INT PRIMARY KEY)", "INSERT INTO t35 VALUES (1)")
HOLD = ("BEGIN", "SELECT * FROM t35 LOCK IN SHARE MODE")
"""The ALTER copies the table, and then waits for this transaction's metadata lock."""
ALTER = "ALTER TABLE t35 ADD added INT, ALGORITHM = COPY, LOCK = SHARED"
WAITING = "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE = 'Waiting for table metadata lock'"
HAS_TWO_PHASES = "SHOW VARIABLES LIKE 'binlog_alter_two_phase'"
LOCK_WAIT_TIMEOUT = 1205


@pytest.mark.mariadb
def test_fact_35_start_alter_of_a_dead_primary_holds_its_table_until_the_replica_stops() -> None:
    with (
        ThreadPoolExecutor() as threads,
        ScratchMariaDB(arguments=["--log-bin=bin", "--server-id=1"], tcp=True) as primary,
        ScratchMariaDB(arguments=["--server-id=2", "--slave-parallel-threads=2"]) as replica,
    ):
        if not primary.execute(HAS_TWO_PHASES):
            pytest.skip("this version logs every ALTER TABLE as one group")
        replica.execute(
            f"CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {primary.port}, "
            "MASTER_USER = 'root', MASTER_SSL = 0, MASTER_USE_GTID = slave_pos",
            "START SLAVE",
        )
        primary.execute("CREATE DATABASE app", "USE app", *TABLE)
        with primary.pymysql(database="app") as holder:
            run_all(holder, HOLD)
            threads.submit(primary.execute, "USE app", "SET binlog_alter_two_phase = ON", ALTER)
            until_blocking(lambda: bool(primary.execute(WAITING)), "the ALTER to wait")
            start = primary.execute("SELECT @@gtid_binlog_pos")
            until_blocking(
                lambda: replica.execute("SELECT @@gtid_slave_pos") == start, "START ALTER to be applied"
            )
            primary.kill9()
        with replica.pymysql(database="app") as writer:
            rows(writer, "SET lock_wait_timeout = 0")
            assert error_of(writer, "INSERT INTO t35 VALUES (2)")[0] == LOCK_WAIT_TIMEOUT
            rows(writer, "STOP SLAVE")
            rows(writer, "INSERT INTO t35 VALUES (2)")
            assert rows(writer, "SELECT * FROM t35") == [(1,), (2,)]
