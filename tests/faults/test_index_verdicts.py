"""Indexes take turns in the background, and a verdict on one lasts until that index is found equal."""

from dataclasses import replace

import pytest

from tests.faults.fault_comparing import repair, unlogged
from tests.faults.fault_rig import running_rig
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison import indexes
from wolfscale.replication.comparison.report import Report

pytestmark = pytest.mark.faults

NAME = TableName("demo", "t")


async def with_panel(rig, work):
    panels, report = rig.leader.lifecycle.verifier._panels, Report()
    await rig.level()
    await rig.until(lambda: len(panels.comparable()) == len(rig.members))
    await panels.run(report, 1, lambda: True, work)
    assert not report.error
    return report


async def test_background_passes_take_indexes_in_turn_and_name_what_they_pass_over(monkeypatch):
    monkeypatch.setattr(indexes, "MAX_ENTRIES", 100)
    async with running_rig(members=2) as rig:
        await rig.on_leader(
            "CREATE TABLE demo.t (a INT, b INT, v INT AS (a), KEY (a), KEY (b), KEY (v))",
            "INSERT INTO demo.t (a) SELECT 1 FROM demo.seq_1_to_1001",
        )
        for plain in "aba":
            report = await with_panel(rig, rig.leader.lifecycle.verifier._go_on)
            assert (report.partial_indexes, report.left_out) == ([f"demo.t.{plain}", "demo.t.v"], [])


async def test_verdict_on_an_index_outlasts_comparisons_that_would_not_read_it(monkeypatch):
    async def wrong_members(version=""):
        async def compare(panel):
            members = panel.comparison.members
            members[1] = replace(members[1], version=version or members[1].version)
            await panel.compare(NAME, turn=0)

        await with_panel(rig, compare)
        verdict = rig.leader.lifecycle.findings.current.verdict_on(NAME)
        return verdict.members if verdict else ()

    async with running_rig() as rig:
        _, second, third = rig.members.values()
        await rig.on_leader(
            "CREATE TABLE demo.t (n INT, at TIMESTAMP NULL, h INT AS (HOUR(at)), KEY (h))",
            "INSERT INTO demo.t (at) SELECT '2026-01-01' FROM demo.seq_1_to_9",
        )
        await rig.level()
        await unlogged(second, "SET time_zone = '-11:00'", "ALTER TABLE t FORCE")
        assert await wrong_members(version="12.3.1-MariaDB") == ()
        assert await wrong_members() == (second.name,)
        assert await wrong_members(version="12.3.1-MariaDB") == (second.name,)
        monkeypatch.setattr(indexes, "MAX_ENTRIES", 5)
        assert await wrong_members() == (second.name,)
        await rig.on_leader("ALTER TABLE demo.t ALTER INDEX h IGNORED")
        assert await wrong_members() == (second.name,)
        await rig.on_leader("ALTER TABLE demo.t ALTER INDEX h NOT IGNORED")
        await unlogged(third, "UPDATE t SET n = 1")
        assert await wrong_members() == (second.name, third.name)
        await repair(rig, third, "t")
        assert await wrong_members() == (second.name,)
        assert (await repair(rig, second, "t")).fetched_rows == 0
        assert await wrong_members() == ()
