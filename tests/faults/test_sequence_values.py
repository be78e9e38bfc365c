"""The leader records a sequence's value after the last write, whatever DDL went before it."""

import pytest
import trio

from tests.faults.fault_rig import running_rig
from tests.support.waiting import until
from wolfscale.replication.log.marks import Mark
from wolfscale.replication.mariadb.sequences import stored_marks
from wolfscale.replication.recovery.checkpointer import Checkpointer

pytestmark = pytest.mark.faults


async def _wait_recorded(rig, name, value):
    sql = f"SELECT value FROM wolfscale.sequence_value WHERE sequence_name = '{name}'"
    wanted = [] if value is None else [(str(value),)]

    async def is_recorded():
        return [tuple(row) for row in (await rig.leader.database.query(sql)).rows] == wanted

    await until(is_recorded)


async def test_new_or_renamed_sequence_is_recorded_before_the_ddl_is_checkpointed(monkeypatch):
    async with running_rig(members=1) as rig:
        await rig.on_leader("CREATE SEQUENCE demo.first")
        await _wait_recorded(rig, "first", 1)
        monkeypatch.setattr(Checkpointer, "checkpoint_now", lambda *_: trio.Event().wait())
        await rig.on_leader(
            "CREATE TABLE demo.t (i INT)", "CREATE SEQUENCE demo.s CACHE 10", "DO NEXTVAL(demo.s)"
        )
        await _wait_recorded(rig, "s", 11)
        await rig.on_leader("RENAME TABLE demo.s TO demo.renamed")
        await _wait_recorded(rig, "renamed", 11)
        await rig.on_leader("CREATE TABLE demo.copy LIKE demo.renamed", "DO NEXTVAL(demo.copy)")
        await _wait_recorded(rig, "copy", 1001)
        await rig.on_leader("CREATE OR REPLACE TABLE demo.copy (i INT)")
        await _wait_recorded(rig, "copy", None)


async def test_row_is_deleted_when_its_sequence_is_gone():
    async with running_rig(members=1) as rig:
        await rig.on_leader(
            "CREATE DATABASE other",
            *(f"CREATE SEQUENCE {name}" for name in ("other.o", "demo.dropped", "demo.DROPPED", "demo.s")),
        )
        await _wait_recorded(rig, "s", 1)
        await rig.on_leader(
            "DROP DATABASE other", "DROP SEQUENCE demo.dropped", "RENAME TABLE demo.s TO demo.r"
        )
        await rig.on_leader("CREATE TABLE demo.dropped (i INT)")
        for name, value in {"o": None, "dropped": None, "s": None, "DROPPED": 1, "r": 1}.items():
            await _wait_recorded(rig, name, value)
        await rig.on_leader("RENAME TABLE demo.r TO demo.s")
        await _wait_recorded(rig, "s", 1)


async def test_table_of_an_earlier_release_gets_its_column_and_keeps_its_rows():
    async with running_rig(members=1) as rig:
        await rig.on_leader(
            "ALTER TABLE wolfscale.sequence_value DROP cycle_count",
            "INSERT INTO wolfscale.sequence_value VALUES ('demo', 'old', 7, 9)",
        )
        old = {("demo", "old"): Mark(cycle=0, value=7, reserved=9)}
        assert await stored_marks(rig.leader.database.query) == old
        await rig.on_leader("CREATE SEQUENCE demo.s")
        await _wait_recorded(rig, "s", 1)
        await _wait_recorded(rig, "old", 7)


async def test_commit_is_not_held_up_by_a_lock_on_a_sequence():
    async with running_rig(members=1) as rig:
        await rig.on_leader("CREATE SEQUENCE demo.s NOCACHE", "CREATE TABLE demo.t (i INT)")
        await rig.on_leader(
            "LOCK TABLES demo.s WRITE, demo.t WRITE", "INSERT INTO demo.t VALUES (NEXTVAL(demo.s))"
        )
        await _wait_recorded(rig, "s", 2)
