"""No replica shows a row before the leader's MariaDB does, so a session never goes back in time."""

from contextlib import suppress

import pymysql
import pytest
import trio

from tests.support.cluster.commands import run
from tests.support.cluster.held_write import held_write
from tests.support.cluster.proxy import rows
from tests.support.process_list import AS_SENT
from tests.support.waiting import until
from wolfscale.demo import Part

pytestmark = pytest.mark.cluster

SETTINGS = {"proxy": {"workers": 1, "consistency": "session"}, "cluster": {"election_timeout_ms": 10_000}}
TABLE = "CREATE OR REPLACE TABLE counter (id INT PRIMARY KEY, n INT) SELECT 1 id, 0 n"
INCREMENT, READ = "UPDATE counter SET n = n + 1", "SELECT n FROM counter"
WAITING = (
    "SELECT 1 FROM information_schema.processlist "
    f"WHERE {AS_SENT} = '{INCREMENT}' AND state RLIKE 'semi-sync|commit'"
)


async def freeze_before_commit(cluster, leader, nursery):
    """Commit an increment in the log, while the leader's MariaDB is frozen in its wait for the ACK."""

    async def increment():
        # The server may be killed before it responds; the reads show the outcome.
        with suppress(pymysql.OperationalError):
            await run(cluster, leader, [INCREMENT])

    async def is_captured():
        log = (await cluster.status_of(leader)).log
        return log.last_index > log.commit_index

    async with held_write(cluster, leader, "demo.counter", nursery, increment):
        for number in cluster.followers(leader):
            cluster.pause(number, Part.NODE)
    await cluster.wait_row_count(leader, WAITING, 1)
    await until(is_captured, "the leader to append the increment")
    cluster.pause(leader, Part.MARIADB)
    for number in cluster.followers(leader):
        cluster.resume(number)


@pytest.mark.parametrize("is_killed", [False, True])
async def test_replica_gets_a_commit_once_the_leader_shows_it_or_is_gone(cluster, is_killed):
    leader = await cluster.wait_writable()
    follower = cluster.followers(leader)[0]
    await run(cluster, leader, [TABLE])
    await cluster.wait_level()

    async def is_committed():
        log = (await cluster.status_of(leader)).log
        return log.commit_index == log.last_index == (await cluster.status_of(follower)).log.last_index

    with cluster.clients.connect(follower) as reader:
        async with trio.open_nursery() as nursery:
            await freeze_before_commit(cluster, leader, nursery)
            await until(is_committed, "the log to commit the increment")
            for _ in range(20):
                log = (await cluster.status_of(follower)).log
                assert log.commit_index < log.last_index
                assert rows(reader, READ) == [(0,)]
            if is_killed:
                await cluster.kill_server(leader)
            else:
                cluster.resume(leader)
            await until(lambda: rows(reader, READ) == [(1,)], "the replica to get the increment")
            assert rows(reader, f"{READ} /* wolfscale_consistency = leader */") == [(1,)]
    await cluster.wait_serving()
