"""The comparison in the background raises an alert for a difference, and for nothing else."""

import pytest
import trio

from tests.support.cluster.damage import damage, verify
from tests.support.cluster.writing import writers_running
from wolfscale.api.client import fetch_diagnosis

pytestmark = [pytest.mark.cluster, pytest.mark.usefixtures("nobody_in_doubt")]

SETTINGS = {"cluster": {"verify_percent": 50, "verify_interval_seconds": 2}}


async def test_writers_and_ddl_cause_no_false_alarm(cluster):
    changes = (
        "CREATE OR REPLACE TABLE demo.changing (id INT AUTO_INCREMENT PRIMARY KEY) ENGINE=MyISAM",
        *["INSERT INTO demo.changing VALUES ()"] * 5,
        "ALTER TABLE demo.changing ENGINE=InnoDB, ADD more INT, ADD KEY (more)",
        "CREATE OR REPLACE USER changing",
        "CREATE OR REPLACE PROCEDURE demo.changing() SELECT 1",
        "TRUNCATE demo.changing",
    )

    async def change():
        while not done:
            await cluster.on_writable(changes)
            await writers.wait_acknowledged(50)

    done = False
    async with writers_running(cluster, 2) as writers, trio.open_nursery() as nursery:
        nursery.start_soon(change)
        reports = [(await verify(cluster))[1] for _ in range(2)]
        done = True
    assert [(report["differences"], report["error"]) for report in reports] == [([], "")] * 2
    assert all(report["rows"] > 100 for report in reports)
    assert not writers.record.errors


async def test_leader_in_the_minority_is_an_alert_until_it_is_repaired(cluster):
    def everywhere(condition):
        return lambda found: all(status and condition(status.verification) for status in found.values())

    leader = await cluster.wait_writable()
    await cluster.on_writable(["CREATE TABLE demo.voted SELECT 0 AS a"])
    await damage(cluster, leader, "UPDATE demo.voted SET a = 9")
    await cluster.wait_for(
        everywhere(lambda found: any(one.name == "demo.voted" for one in found.differing)), "the alert"
    )
    await cluster.wait_successor(leader)
    await cluster.wait_level()
    diagnosis = await fetch_diagnosis(cluster.node(1).endpoint)
    assert f"demo.voted differs on node-{leader}" in [finding.what for finding in diagnosis.findings]
    code, _, words = await verify(cluster, "demo.voted", "--repair")
    assert code == 0, words
    assert await cluster.query(leader, "SELECT a FROM demo.voted") == ((0,),)
    before = diagnosis.status.verification.equal_at
    await cluster.wait_for(
        everywhere(lambda found: not found.differing and found.equal_at != before), "an equal pass"
    )
