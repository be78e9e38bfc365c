"""Followers apply what a session could do on the leader by lifting its limits, without a clone."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pymysql
import pytest
import trio

from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import TIMEOUT
from wolfscale.api.client import switch_over
from wolfscale.replication.lifecycle.row_searches import INDEX
from wolfscale.replication.mariadb.schema import MARKER_TABLE, SCHEMA

pytestmark = pytest.mark.cluster

MEMORY_COLUMNS = "(id INT PRIMARY KEY, word VARCHAR(255)) ENGINE=MEMORY CHARSET=utf8mb4"
WORDS = "SELECT seq AS id, MD5(seq) AS word FROM seq_1_to_30000"
"""These rows take twice the default `max_heap_table_size`."""
RAISE_LIMIT = "SET max_heap_table_size = 256 * 1024 * 1024"
TABLES = "lifted_a, lifted_b, lifted_c"


def run(cluster: ClusterUnderTest, number: int, *statements: str) -> list[Any]:
    with cluster.clients.connect(number) as connection, connection.cursor() as cursor:
        for sql in statements:
            cursor.execute(sql)
        return list(cursor.fetchall())


def peak_mebibytes(pid_file: str) -> int:
    status = Path(f"/proc/{int(Path(pid_file).read_bytes())}/status").read_bytes()
    return int(status.partition(b"VmHWM:")[2].split()[0]) >> 10


@pytest.fixture
def leader(cluster: ClusterUnderTest) -> Iterator[int]:
    number = trio.run(cluster.wait_writable)
    trio.run(cluster.wait_level)
    for each in cluster.numbers:
        cluster.plant(each)
    yield number
    run(cluster, number, f"DROP TABLE IF EXISTS {TABLES}", "DROP VIEW IF EXISTS lifted_view")


async def assert_applied(cluster: ClusterUnderTest) -> None:
    await assert_identical(cluster)
    assert all(map(cluster.keeps_its_data, cluster.numbers))


async def test_large_memory_tables_are_applied_and_clients_keep_their_defaults(
    cluster: ClusterUnderTest, leader: int
) -> None:
    run(
        cluster,
        leader,
        RAISE_LIMIT,
        f"CREATE TABLE lifted_a {MEMORY_COLUMNS}",
        "ANALYZE TABLE lifted_a PERSISTENT FOR ALL",
        f"INSERT INTO lifted_a {WORDS}",
        f"CREATE TABLE lifted_b {MEMORY_COLUMNS} {WORDS}",
        "ALTER TABLE lifted_b ADD n INT",
    )
    with pytest.raises(pymysql.err.MySQLError, match="1114"):
        run(cluster, leader, f"CREATE TABLE lifted_c {MEMORY_COLUMNS}", f"INSERT INTO lifted_c {WORDS}")
    await assert_applied(cluster)
    for number in cluster.numbers:
        [row] = await cluster.query(number, "SELECT @@max_heap_table_size, @@innodb_strict_mode")
        assert [int(value) for value in row] == [16 << 20, 1]


async def test_memory_table_with_a_client_s_limit_grows_after_a_restart_and_a_switchover(
    cluster: ClusterUnderTest, leader: int
) -> None:
    successor, restarted = cluster.followers(leader)
    run(cluster, leader, f"CREATE TABLE lifted_a {MEMORY_COLUMNS}")
    await cluster.wait_level()
    # The successor's first commit is sent when the DDL is checkpointed, after which a restart needs no clone.
    await switch_over(cluster.node(leader).endpoint, cluster.node(successor).name, timeout_seconds=TIMEOUT)
    await cluster.wait_successor(leader)
    await cluster.wait_level()
    await cluster.terminate(restarted)
    cluster.launch(restarted)
    await cluster.wait_level()
    await cluster.query(restarted, "SELECT COUNT(*) FROM demo.lifted_a")
    run(cluster, successor, "RENAME TABLE lifted_a TO lifted_b", f"INSERT INTO lifted_b {WORDS}")
    await assert_applied(cluster)


async def test_analyze_table_takes_little_memory_on_followers(cluster: ClusterUnderTest, leader: int) -> None:
    [[pid_file]] = await cluster.query(cluster.followers(leader)[0], "SELECT @@pid_file")
    run(cluster, leader, f"CREATE TABLE lifted_a (id INT PRIMARY KEY, word VARCHAR(2000)) {WORDS}")
    await cluster.wait_level()
    before = peak_mebibytes(pid_file)
    run(cluster, leader, "ANALYZE TABLE lifted_a PERSISTENT FOR ALL")
    await assert_applied(cluster)
    assert peak_mebibytes(pid_file) - before < 120  # all words at their full length take twice that


async def test_ddl_that_needs_a_lenient_session_is_applied(cluster: ClusterUnderTest, leader: int) -> None:
    wide = f"CREATE TABLE lifted_a (id INT PRIMARY KEY, {', '.join(f'c{n} TEXT' for n in range(450))})"
    with pytest.raises(pymysql.err.MySQLError, match="1118"):
        run(cluster, leader, wide)
    run(
        cluster,
        leader,
        "SET innodb_strict_mode = OFF, standard_compliant_cte = OFF, system_versioning_alter_history = KEEP",
        wide,
        "INSERT INTO lifted_a (id, c1) VALUES (1, 'one')",
        "ALTER TABLE lifted_a ADD more TEXT, FORCE",
        "CREATE TABLE lifted_b (i INT) KEY_BLOCK_SIZE=32",
        "CREATE TABLE lifted_c (i INT) WITH SYSTEM VERSIONING",
        "ALTER TABLE lifted_c ADD j INT",
        "CREATE VIEW lifted_view AS WITH RECURSIVE r AS "
        "(SELECT 1 AS n UNION SELECT a.n + b.n FROM r a, r b WHERE a.n < 2) SELECT n FROM r",
        "DROP VIEW lifted_view",
    )
    await assert_applied(cluster)


@pytest.mark.parametrize("engine", ["MyISAM", "Aria", "MEMORY"])
async def test_many_rows_without_a_key_or_rollback_are_found_by_an_index(
    cluster: ClusterUnderTest, leader: int, engine: str
) -> None:
    async def scanned_rows(number: int) -> int:
        return int((await cluster.query(number, "SHOW GLOBAL STATUS LIKE 'Handler_read_rnd_next'"))[0][1])

    before = {number: await scanned_rows(number) for number in cluster.followers(leader)}
    strings = ", ".join(f"s{n} VARCHAR(41)" for n in range(17))
    run(
        cluster,
        leader,
        RAISE_LIMIT,
        f"CREATE TABLE lifted_a (a INT, d DOUBLE CHECK (d > 1), {strings}) ENGINE={engine}",
        "SET check_constraint_checks = OFF",
        "INSERT INTO lifted_a (a, d, s0) SELECT seq DIV 100, seq, MD5(seq) FROM seq_1_to_5000",
        "UPDATE lifted_a SET d = d + 1",
        "CREATE TABLE lifted_b LIKE lifted_a",
        "DELETE FROM lifted_a WHERE a % 2",
        "CREATE TABLE lifted_c LIKE lifted_a",
    )
    await assert_applied(cluster)
    for number, rows in before.items():
        assert await scanned_rows(number) - rows < 2_000_000


async def test_index_that_a_myisam_table_has_kept_is_dropped_at_the_next_start(
    cluster: ClusterUnderTest, leader: int
) -> None:
    follower, _ = cluster.followers(leader)
    run(cluster, leader, "CREATE TABLE lifted_a (id INT) ENGINE=MyISAM", "CREATE TABLE lifted_b (id INT)")
    await cluster.wait_level()
    run(cluster, leader, "INSERT INTO lifted_b VALUES (1)")
    await cluster.wait_level()
    tables = "demo.lifted_a", f"{SCHEMA}.{MARKER_TABLE}"
    await cluster.run_on(
        follower, ["SET sql_log_bin = 0", *(f"ALTER TABLE {name} ADD INDEX {INDEX} (id)" for name in tables)]
    )
    await cluster.terminate(follower)
    cluster.launch(follower)
    run(cluster, leader, "CREATE TABLE lifted_c LIKE lifted_a")
    await assert_applied(cluster)
