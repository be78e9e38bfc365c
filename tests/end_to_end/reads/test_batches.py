"""No read depends on the end of a batch: in this cluster, a pause between two batches can last an hour."""

from functools import partial

import pytest
import trio

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import TIMEOUT, until_blocking
from wolfscale.replication.log.pace import HURRIED_ENTRIES, Pace

pytestmark = pytest.mark.cluster

OWN_CLUSTER = True
SETTINGS = {"proxy": {"read_wait_ms": int(1000 * TIMEOUT)}, "cluster": {"verify_percent": 0}}


def stretch_pauses(switch):
    create = Pace.__init__
    Pace.__init__ = lambda pace, log, seconds: create(
        pace, log, lambda: 3600 if seconds() and switch.exists() else seconds()
    )


@pytest.fixture(scope="module")
def pausing():
    cluster = ClusterUnderTest(settings=SETTINGS)
    switch = cluster.plan.directory / "pause"
    cluster.patch = partial(stretch_pauses, switch)
    try:
        trio.run(cluster.start)
        trio.run(cluster.on_writable, ["CREATE OR REPLACE TABLE demo.paced (n INT PRIMARY KEY) SELECT 0 n"])
        trio.run(cluster.wait_level)
        switch.touch()
        yield cluster
    finally:
        switch.unlink(missing_ok=True)
        trio.run(cluster.stop)
    cluster.remove_files()


def value(connection, sql):
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchone()[-1]


def write(writer):
    for _ in range(2 * HURRIED_ENTRIES):
        writer.query("UPDATE paced SET n = n + 1")
    return value(writer, "SELECT n FROM paced")


def counter(reader, name):
    with reader.cursor() as cursor:
        cursor.execute("SHOW WOLFSCALE STATUS")
        return int(dict(cursor.fetchall())[f"Wolfscale_{name}"])


@pytest.mark.parametrize(
    ("level", "counted"),
    [("cluster", "relayed_statements"), ("cluster", "local_statements"), ("strong", "local_statements")],
)
def test_read_that_waits_hurries_the_leader_and_the_binlog_server(pausing, level, counted):
    leader = trio.run(pausing.wait_writable)
    follower = pausing.followers(leader)[0]
    with pausing.clients.connect(leader) as writer, pausing.clients.connect(follower) as reader:
        reader.query(f"SET wolfscale_consistency = '{level}'")

        def waits_and_reads_locally():
            written, before = write(writer), counter(reader, counted)
            told, committed = [
                trio.run(pausing.status_of, node).log.commit_index for node in (follower, leader)
            ]
            assert value(reader, "SELECT n FROM paced") == written
            return told < committed and counter(reader, counted) > before

        for _ in range(3):
            until_blocking(waits_and_reads_locally)


def test_read_below_cluster_keeps_its_replica_fed_without_waiting(pausing):
    leader = trio.run(pausing.wait_writable)
    follower = pausing.followers(leader)[1]
    with pausing.clients.connect(leader) as writer, pausing.clients.connect(follower) as reader:
        reader.query("SET wolfscale_consistency = 'eventual'")
        for _ in range(50):
            written = write(writer)
            until_blocking(lambda written=written: value(reader, "SELECT n FROM paced") == written)
