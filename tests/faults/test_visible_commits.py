"""A commit is in the log before the primary shows it; a strong read waits for both."""

import pytest
import trio

from tests.faults.fault_rig import running_rig
from wolfscale.replication.capture.dump import Dump
from wolfscale.replication.mariadb import primary_position
from wolfscale.replication.mariadb.binlog_files import BinlogPosition

pytestmark = pytest.mark.faults


async def test_wait_for_visible_commits_lasts_until_the_primary_has_the_ack(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with running_rig(1) as rig, trio.open_nursery() as nursery:
        await rig.on_leader("CREATE DATABASE shown", "CREATE TABLE shown.t (id INT PRIMARY KEY)")
        leader = await rig.writable()
        send, shown_position = Dump.send, primary_position.shown_position
        held: list[Dump] = []

        def hold(dump: Dump) -> None:
            held.append(dump)

        async def release_ack_after_reading(run: primary_position.Run) -> BinlogPosition:
            position = await shown_position(run)
            monkeypatch.undo()
            for dump in held:
                send(dump)
            return position

        monkeypatch.setattr(Dump, "send", hold)
        nursery.start_soon(rig.on_leader, "INSERT INTO shown.t VALUES (1)")
        before = leader.lifecycle.committed_sequence
        await rig.until(lambda: leader.lifecycle.committed_sequence > before)
        assert await leader.database.value("SELECT COUNT(*) FROM shown.t") == "0"

        monkeypatch.setattr(primary_position, "shown_position", release_ack_after_reading)
        await leader.lifecycle.wait_visible(rig.log.commit_index)
        assert await leader.database.value("SELECT COUNT(*) FROM shown.t") == "1"
