"""While both followers stand still after a large commit, only its job and ALTER statements wait."""

from contextlib import AsyncExitStack

import pytest
import trio

from tests.support.cluster.commands import run
from tests.support.cluster.comparing import assert_identical
from tests.support.waiting import until_equal
from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.delays import FOR_FOLLOWERS
from wolfscale.proxy.execution.follower_waits import AFTER_COMMIT
from wolfscale.replication.capture.throttler import MAX_UNCHECKPOINTED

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
        return {row[0]: row[6] for row in rows if row[6] in (FOR_FOLLOWERS, AFTER_COMMIT)}

    async with AsyncExitStack() as stack:
        job, second_job, migration, other = [
            await stack.enter_async_context(await cluster.clients.open(entrance)) for _ in range(4)
        ]
        for number in followers:
            await cluster.query(number, "STOP SLAVE SQL_THREAD")
        await job.query(LARGE)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(interrupted, job, SMALL)
            await until_equal(waiting, {job.connection_id: FOR_FOLLOWERS})
            await other.query(f"KILL QUERY {job.connection_id}")
        expected = {job.connection_id: FOR_FOLLOWERS, migration.connection_id: FOR_FOLLOWERS}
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


async def test_temporary_tables_and_uploads_to_other_tables_do_not_wait(cluster):
    leader = await cluster.wait_writable()
    await run(
        cluster, leader, ["CREATE TABLE heavy (id SERIAL, pad LONGBLOB)", "CREATE TABLE files LIKE heavy"]
    )
    await cluster.wait_level()
    for number in cluster.followers(leader):
        await cluster.query(number, "STOP SLAVE SQL_THREAD")
    await run(cluster, leader, [LARGE])

    async with await cluster.clients.open(leader) as client:

        async def state():
            [rows] = await run(cluster, leader, ["SHOW FULL PROCESSLIST"])
            return next(row[6] for row in rows if row[0] == client.connection_id)

        async def never_waits():
            while True:
                assert await state() not in (FOR_FOLLOWERS, AFTER_COMMIT, "Writing the intent mark")

        # The last of these waits for its DDL marker, but not for ever.
        await run(cluster, leader, ["TRUNCATE files"] * (MAX_UNCHECKPOINTED + 1))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(never_waits)
            for _ in range(2):
                await client.query(f"INSERT INTO files (pad) VALUES ('{'x' * 500_000}')")
            logged = (await client.query("SELECT @@last_gtid")).rows
            await client.query("CREATE TEMPORARY TABLE heavy (id INT)")
            await client.query(ALTER)
            await client.query("CREATE UNIQUE INDEX i ON demo.heavy (n)")
            await client.query("DROP INDEX i ON heavy")
            await client.query("ALTER TABLE heavy RENAME TO light")
            assert (await client.query("SELECT @@last_gtid")).rows == logged
            nursery.cancel_scope.cancel()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(client.query, ALTER)
            await until_equal(state, FOR_FOLLOWERS)
            for number in cluster.followers(leader):
                await cluster.query(number, "START SLAVE")
    await cluster.on_writable(["DROP TABLE demo.heavy, demo.files"])
    await cluster.wait_level()
    await assert_identical(cluster)
