"""A session that has read a row on its replica reads no older one on the leader when that replica is lost."""

import pytest
import trio
from pymysql.constants import COMMAND

from tests.support.cluster.commands import run
from tests.support.cluster.proxy import rows
from tests.support.waiting import until
from wolfscale.demo import Part

pytestmark = pytest.mark.cluster

SETTINGS = {"proxy": {"workers": 1, "consistency": "session"}, "cluster": {"election_timeout_ms": 10_000}}
TABLE = "CREATE TABLE counter (id INT PRIMARY KEY, n INT) SELECT 1 id, 0 n"
INCREMENT, READ = "UPDATE counter SET n = n + 1", "SELECT n FROM counter"
WAITING = (
    "SELECT 1 FROM information_schema.processlist "
    f"WHERE info = '{INCREMENT}' AND state RLIKE 'semi-sync|commit'"
)


async def freeze_before_commit(cluster, leader, nursery):
    """Commit an increment in the log, while the leader's MariaDB is frozen in its wait for the ACK."""

    async def is_captured():
        log = (await cluster.status_of(leader)).log
        return log.last_index > log.commit_index

    for number in cluster.followers(leader):
        cluster.pause(number, Part.NODE)
    nursery.start_soon(run, cluster, leader, [INCREMENT])
    await cluster.wait_row_count(leader, WAITING, 1)
    await until(is_captured, "the leader to append the increment")
    cluster.pause(leader, Part.MARIADB)
    for number in cluster.followers(leader):
        cluster.resume(number)


async def test_leader_first_shows_what_the_replica_has(cluster):
    leader = await cluster.wait_writable()
    follower = cluster.followers(leader)[0]
    await run(cluster, leader, [TABLE])
    await cluster.wait_level()
    with cluster.clients.connect(follower) as reader:
        rows(reader, f"{READ} FOR UPDATE")  # this opens the connection to the leader
        rows(reader, READ)
        async with trio.open_nursery() as nursery:
            await freeze_before_commit(cluster, leader, nursery)
            await until(lambda: rows(reader, READ) == [(1,)], "the replica to be ahead")
            await cluster.kill_server(follower)
            reader._execute_command(COMMAND.COM_QUERY, READ)
            await cluster.status_of(follower)  # the proxy gets its turn
            cluster.resume(leader)
        reader._read_query_result()
        assert reader._result.rows == ((1,),)
