"""A replica repeats a cascade by itself, and may find more child rows than its primary did."""

import pytest

from tests.facts.facts_on_a_cluster import run_all
from tests.support.mariadb import ScratchMariaDB
from tests.support.waiting import until_blocking

pytestmark = pytest.mark.mariadb


def test_fact_37_unchecked_child_row_escapes_a_cascade_only_on_the_primary() -> None:
    with (
        ScratchMariaDB(
            arguments=["--log-bin=bin", "--binlog-format=ROW", "--server-id=1"], tcp=True
        ) as primary,
        ScratchMariaDB(arguments=["--server-id=2"]) as replica,
    ):
        replica.execute(
            f"CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {primary.port}, "
            "MASTER_USER = 'root', MASTER_SSL = 0, MASTER_USE_GTID = slave_pos",
            "START SLAVE",
        )
        primary.execute(
            "CREATE DATABASE app",
            "CREATE TABLE app.parent (id INT PRIMARY KEY) SELECT 1 AS id",
            "CREATE TABLE app.child (p INT, FOREIGN KEY (p) REFERENCES app.parent (id) ON DELETE CASCADE)",
        )
        with primary.pymysql(database="app") as deleter:
            run_all(
                deleter, ("SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "BEGIN", "DELETE FROM parent")
            )
            primary.execute("SET foreign_key_checks = 0", "INSERT INTO app.child VALUES (1)")
            deleter.commit()
        written = primary.execute("SELECT @@gtid_binlog_pos")
        until_blocking(
            lambda: replica.execute("SELECT @@gtid_slave_pos") == written, "the DELETE to be applied"
        )
        assert primary.execute("SELECT * FROM app.child") == ((1,),)
        assert replica.execute("SELECT * FROM app.child") == ()
