"""A commit is in the log before the primary shows it; followers hear of it only then."""

import pytest
import trio

from tests.faults.fault_rig import running_rig
from tests.support.waiting import until
from wolfscale.replication.capture.dump import Dump
from wolfscale.replication.mariadb import primary_position

pytestmark = pytest.mark.faults


async def test_commit_is_not_announced_until_the_primary_has_the_ack(monkeypatch):
    async with running_rig(1) as rig, trio.open_nursery() as nursery:
        await rig.on_leader("CREATE DATABASE shown", "CREATE TABLE shown.t (id INT PRIMARY KEY)")
        leader = await rig.writable()
        shown_position, held, readings = primary_position.shown_position, [], []

        def hold(dump):
            held.append(dump)

        async def count(run):
            readings.append(await shown_position(run))
            return readings[-1]

        monkeypatch.setattr(Dump, "send", hold)
        nursery.start_soon(rig.on_leader, "INSERT INTO shown.t VALUES (1)")
        before = leader.lifecycle.committed_sequence
        await rig.until(lambda: leader.lifecycle.committed_sequence > before)
        index = rig.log.find_sequence(before + 1)
        monkeypatch.setattr(primary_position, "shown_position", count)
        await until(lambda: len(readings) > 5)
        assert leader.announce_limit < index
        assert await leader.database.value("SELECT COUNT(*) FROM shown.t") == "0"

        monkeypatch.undo()
        held[-1].send()
        await until(lambda: leader.announce_limit >= index)
        assert await leader.database.value("SELECT COUNT(*) FROM shown.t") == "1"
