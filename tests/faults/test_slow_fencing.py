"""A deposed primary stops serving when its term ends, however long its server takes to exit."""

import pytest
import trio

from tests.faults.fault_rig import running_rig
from wolfscale.replication.members.steps import DatabaseState

pytestmark = pytest.mark.faults


async def test_deposed_primary_claims_no_commit_of_its_successor(monkeypatch):
    async with running_rig(members=2) as rig:
        old, may_exit = rig.leader, trio.Event()
        kill = old.database.kill

        async def kill_slowly():
            await may_exit.wait()
            await kill()

        with monkeypatch.context() as patch:
            patch.setattr(old.database, "kill", kill_slowly)
            before = rig.log.newest_sequence()
            rig.log.elect(2)
            serves_at_once = old.lifecycle.serving
            await rig.on_leader("CREATE TABLE demo.afterwards SELECT 1 AS id")
            notice = old.lifecycle.notice()
            may_exit.set()
        assert not serves_at_once
        assert (notice.state, notice.reason) == (DatabaseState.STOPPED, "its term is over")
        assert notice.applied_sequence <= before
        await rig.level()
        assert await rig.differences() == []
