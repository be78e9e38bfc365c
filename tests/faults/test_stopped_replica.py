"""A change of role between the node's STOP SLAVE and its START SLAVE does not leave the replica stopped."""

import pytest
import trio

from tests.faults.fault_rig import running_rig

pytestmark = pytest.mark.faults


async def test_replica_that_is_deposed_while_its_threads_are_stopped_applies_again(monkeypatch):
    async with running_rig() as rig:
        applier, stopped = rig.members[2].database.applier, trio.Event()

        async def stop_until_deposed():
            monkeypatch.undo()
            async with applier.lenient(), applier.stopped():
                stopped.set()
                await trio.sleep_forever()

        # An elected replica calls this before it applies its backlog.
        monkeypatch.setattr(applier, "start", stop_until_deposed)
        rig.log.elect(2)
        await stopped.wait()
        rig.log.elect(3)
        await rig.level()
        await rig.on_leader("CREATE TABLE demo.afterwards SELECT 1 AS id")
        await rig.level()
        assert await rig.differences() == []
        assert await rig.members[2].database.value("SELECT @@slave_exec_mode") == "STRICT"


async def test_threads_that_somebody_else_has_stopped_are_not_resumed():
    async with running_rig(members=2) as rig:
        database = rig.members[2].database
        await database.query("STOP SLAVE SQL_THREAD")
        await database.applier.switch(parallel=True)
        await database.applier.set_limits(analyzes=True)
        assert not (await database.applier.status()).sql_running
        await database.applier.start()
        assert (await database.applier.status()).sql_running
