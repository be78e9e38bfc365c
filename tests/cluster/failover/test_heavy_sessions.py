"""While both followers stand still after a large commit, only its session and ALTER statements wait."""

from contextlib import AsyncExitStack

import pytest
import trio

from tests.support.cluster.commands import run
from tests.support.cluster.comparing import assert_identical
from tests.support.waiting import until_equal
from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.execution.follower_waits import AFTER_COMMIT, BEFORE_STATEMENT

pytestmark = pytest.mark.cluster

LARGE = "INSERT INTO heavy (pad) SELECT REPEAT('x', 1 << 20) FROM seq_1_to_30"
SMALL = "INSERT INTO heavy (pad) VALUES ('')"
ALTER = "ALTER TABLE heavy ADD n INT"


async def interrupted(client, sql):
    with pytest.raises(ServerError) as raised:
        await client.query(sql)
    assert raised.value.errno == 1317


@pytest.mark.parametrize("fails_over", [False, True])
async def test_heavy_sessions_wait_without_locks_and_small_commits_pass(cluster, fails_over):
    leader = await cluster.wait_writable()
    followers = cluster.followers(leader)
    entrance = followers[0] if fails_over else leader
    await run(cluster, leader, ["CREATE TABLE heavy (id SERIAL, pad LONGBLOB)"])
    await cluster.wait_level()

    async def waiting():
        [rows] = await run(cluster, leader, ["SHOW FULL PROCESSLIST"])
        return {row[0]: row[6] for row in rows if row[6] in (BEFORE_STATEMENT, AFTER_COMMIT)}

    async with AsyncExitStack() as stack:
        job, second_job, migration, other = [
            await stack.enter_async_context(await cluster.clients.open(entrance)) for _ in range(4)
        ]
        for number in followers:
            await cluster.query(number, "STOP SLAVE SQL_THREAD")
        await job.query(LARGE)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(interrupted, job, SMALL)
            await until_equal(waiting, {job.connection_id: BEFORE_STATEMENT})
            await other.query(f"KILL QUERY {job.connection_id}")
        expected = {job.connection_id: BEFORE_STATEMENT, migration.connection_id: BEFORE_STATEMENT}
        async with trio.open_nursery() as nursery:
            nursery.start_soon(job.query, SMALL)
            nursery.start_soon(migration.query, ALTER)
            nursery.start_soon(second_job.query, LARGE)
            await until_equal(waiting, {**expected, second_job.connection_id: AFTER_COMMIT})
            await other.query(SMALL)
            assert len((await other.query("SELECT id FROM heavy FOR UPDATE NOWAIT")).rows) == 61
            if fails_over:
                cluster.kill(leader)
            else:
                await other.query(f"KILL QUERY {second_job.connection_id}")
                await until_equal(waiting, expected)
            for number in set(followers) - {await cluster.wait_writable()}:
                await cluster.query(number, "START SLAVE")
    if fails_over:
        cluster.launch(leader)
    await cluster.wait_level()
    assert await cluster.query(leader, "SELECT COUNT(*), COUNT(n) FROM demo.heavy") == ((62, 0),)
    await cluster.on_writable(["DROP TABLE demo.heavy"])
    await cluster.wait_level()
    await assert_identical(cluster)
