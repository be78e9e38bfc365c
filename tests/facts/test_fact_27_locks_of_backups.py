"""A backup holds its lock on one server: everybody waits or goes on, and nothing is killed or copied."""

import threading
import time

import pytest
import trio

from tests.facts.facts_on_a_cluster import FactCluster
from tests.support.cluster.proxy import rows
from tests.support.waiting import TIMEOUT, until_blocking

pytestmark = pytest.mark.cluster


def holder_of(cluster: FactCluster, number: int) -> str | None:
    """Whose lock a node's MariaDB waits for, by that node's word."""
    lock = trio.run(cluster.nodes.status_of, number).database.lock
    return lock.user if lock is not None else None


def server_of(cluster: FactCluster, number: int) -> int:
    return trio.run(cluster.nodes.status_of, number).database.process_id


def test_fact_27_writers_wait_for_a_backup_on_the_leader_and_nobody_else_notices(
    cluster: FactCluster,
) -> None:
    leader, follower = cluster.leader(), cluster.follower()
    server, term = server_of(cluster, leader), trio.run(cluster.nodes.status_of, leader).term
    backup, writer = cluster.client(follower), cluster.client(leader)
    rows(writer, "CREATE TABLE IF NOT EXISTS t27 (id INT PRIMARY KEY)")
    rows(backup, "FLUSH TABLES WITH READ LOCK")
    write = threading.Thread(target=rows, args=(writer, "INSERT INTO t27 VALUES (1)"))
    write.start()
    until_blocking(lambda: holder_of(cluster, leader) == "app", "the leader to name the backup's account")
    # A server that could not commit would be killed by now.
    time.sleep(4)
    assert write.is_alive()
    assert rows(backup, "SELECT COUNT(*) FROM t27") == [(0,)]
    rows(backup, "UNLOCK TABLES")
    write.join(TIMEOUT)
    until_blocking(lambda: holder_of(cluster, leader) is None, "the leader to name nobody")
    assert rows(backup, "SELECT COUNT(*) FROM t27") == [(1,)]
    assert (server_of(cluster, leader), trio.run(cluster.nodes.status_of, leader).term) == (server, term)
    rows(writer, "DROP TABLE t27")


def test_fact_27_follower_goes_on_from_where_a_backup_kept_it(cluster: FactCluster) -> None:
    follower = cluster.follower()
    server = server_of(cluster, follower)
    writer = cluster.client(cluster.leader())
    rows(writer, "CREATE TABLE IF NOT EXISTS u27 (id INT PRIMARY KEY)")
    cluster.settle()
    with trio.run(cluster.nodes.admin, follower) as backup:
        rows(backup, "FLUSH TABLES WITH READ LOCK")
        rows(writer, "INSERT INTO u27 VALUES (1)")
        until_blocking(
            lambda: holder_of(cluster, follower) is not None, "the follower to say what it waits for"
        )
        assert rows(backup, "SELECT COUNT(*) FROM demo.u27") == [(0,)]
    assert cluster.same_everywhere("SELECT id FROM demo.u27") == ((1,),)
    assert server_of(cluster, follower) == server
    rows(writer, "DROP TABLE u27")
