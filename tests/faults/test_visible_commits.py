"""A commit is in the log before the primary shows it; followers hear of it only then."""

import pytest
import trio

from tests.faults.fault_rig import running_rig
from tests.support.replication.groups import client_groups
from tests.support.waiting import until
from wolfscale.mysql.polling import Poll
from wolfscale.replication.capture.dump import Dump
from wolfscale.replication.lifecycle import announced_commits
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


INSERT = "INSERT INTO shown.t VALUES ()"
WRITES = (
    ("InnoDB", [INSERT]),
    ("InnoDB", ["XA START 'x'", INSERT, "XA END 'x'", "XA COMMIT 'x' ONE PHASE"]),
    ("MyISAM", [INSERT]),
    ("Aria", [INSERT]),
    ("Aria", ["BEGIN", INSERT, "COMMIT"]),
)


async def test_announced_commit_is_shown(monkeypatch):
    monkeypatch.setattr(announced_commits, "PAUSE_SECONDS", 0)
    async with running_rig(1) as rig:
        await rig.on_leader("CREATE DATABASE shown")
        leader = await rig.writable()
        for engine, statements in WRITES:
            await rig.on_leader(f"CREATE OR REPLACE TABLE shown.t (id SERIAL) ENGINE={engine}")
            # Aria groups the syncs of 20 ms, as if its disk were slow.
            await leader.database.query(
                "SET GLOBAL aria_group_commit = 'hard', aria_group_commit_interval = 20000"
            )
            for count in range(1, 20):
                before = rig.log.newest_sequence()
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(rig.on_leader, *statements)
                    while not (written := client_groups(leader.log, after=before)):
                        await leader.log.changes.wait()
                    while leader.announce_limit < written[0].index:
                        await leader.announcements.wait()
                    assert await leader.database.value("SELECT MAX(id) FROM shown.t") == str(count), engine


async def test_commits_are_announced_after_the_connection_of_the_poll_is_killed(monkeypatch):
    async with running_rig(1) as rig:
        leader, polls = await rig.writable(), []
        await rig.on_leader("CREATE DATABASE shown", "CREATE TABLE shown.t (id SERIAL)")
        ask = Poll.ask

        def kill(poll, _sql):
            polls.append(poll)
            ask(poll, b"KILL CONNECTION_ID()")

        monkeypatch.setattr(Poll, "ask", kill)
        while len(polls) < 3:
            await rig.on_leader(INSERT)
            await until(lambda: leader.announce_limit == leader.log.commit_index)
