"""A server that starts, but has lost a table that its recovery needs, rejoins by itself."""

import pytest

from tests.faults.fault_rig import running_rig
from wolfscale.replication.recovery.boot import place

pytestmark = pytest.mark.faults


async def _rejoin_without(rig, file):
    """Stop the follower while its position is being set, and start it without one of its files."""
    follower = rig.members[2]
    await follower.database.applier.detach()
    await place(follower.database, follower.records, await follower.database.position())
    # After a kill InnoDB would not start at all, since its redo log still had changes for the file.
    follower.cancel()
    assert await follower.database.stop()
    await follower.wait_dead()
    (follower.database.data_directory / file).unlink()
    await rig.on_leader("CREATE TABLE demo.meanwhile SELECT 1 AS id")
    follower.start()
    await rig.level()
    assert await rig.differences() == []
    return follower.lifecycle.statistics


async def test_position_table_without_tablespace_is_created_again():
    async with running_rig(members=2) as rig:
        assert (await _rejoin_without(rig, "mysql/gtid_slave_pos.ibd")).clones == 0


async def test_other_table_of_the_node_without_tablespace_leads_to_a_clone():
    async with running_rig(members=2) as rig:
        assert (await _rejoin_without(rig, "wolfscale/term.ibd")).clones == 1


async def test_replica_that_keeps_crashing_on_the_same_group_is_cloned():
    async with running_rig(members=2) as rig:
        follower = rig.members[2]
        statistics = follower.lifecycle.statistics
        await rig.settled(follower)
        with follower.binlog_server.gate.holds.hold():
            await rig.on_leader("CREATE TABLE demo.fatal SELECT 1 AS id")
            while not follower.clone_reasons:
                failures = statistics.failures
                follower.kill_server()
                await rig.until(lambda before=failures: statistics.failures > before)
                await rig.until(lambda: not follower.lifecycle.serving)
                await rig.until(lambda: follower.lifecycle.serving or bool(follower.clone_reasons))
        await rig.level()
        assert statistics.clones == 1
        assert await rig.differences() == []
