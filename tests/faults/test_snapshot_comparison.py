"""A node tells from its log which tables are the same in two snapshots."""

import pytest

from tests.faults.fault_rig import running_rig
from wolfscale.app.proxies import snapshot_comparison
from wolfscale.app.proxies.snapshot_comparison import SnapshotComparison
from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.snapshot_calls import SnapshotCall, SnapshotPair
from wolfscale.replication.log import recent_changes

pytestmark = pytest.mark.faults

SCHEMA = (
    "CREATE DATABASE app",
    "CREATE TABLE app.top (id INT PRIMARY KEY)",
    "CREATE TABLE app.mid (id INT PRIMARY KEY REFERENCES top (id) ON DELETE CASCADE)",
    "CREATE TABLE app.low (id INT REFERENCES mid (id) ON DELETE SET NULL)",
    "CREATE TABLE app.strict (id INT REFERENCES top (id))",
    "CREATE TABLE app.Tree (id INT PRIMARY KEY, up INT REFERENCES Tree (id) ON DELETE CASCADE)",
    "CREATE TRIGGER app.t AFTER INSERT ON app.strict FOR EACH ROW INSERT INTO Tree VALUES (1, NULL)",
    "CREATE TABLE app.aria (id INT) ENGINE=Aria",
    "CREATE VIEW app.viewed AS SELECT 1",
)
INNODB = {"top", "mid", "low", "strict", "Tree"}
TABLES = tuple(TableName("app", name) for name in (*INNODB, "aria", "viewed", "missing"))


async def test_table_is_the_same_unless_a_commit_between_the_snapshots_reaches_it(monkeypatch):
    monkeypatch.setattr(snapshot_comparison, "TIMEOUT_SECONDS", 60)
    async with running_rig(2) as rig:
        comparison = SnapshotComparison(rig.members[2].log, rig.members[2].database.query)

        async def same(*between, replica_is_ahead=False):
            before = rig.log.newest_sequence()
            status = await rig.leader.database.query("SHOW STATUS LIKE 'binlog_snapshot%'")
            await rig.on_leader(*between)
            await rig.level()
            after = rig.log.newest_sequence()
            snapshots = SnapshotPair(
                applied=after if replica_is_ahead else before,
                visible=0,
                position=(status.rows[0][1], int(status.rows[1][1])),
                committed=after,
            )
            verdict = await comparison.compare(SnapshotCall(snapshots=snapshots, tables=TABLES, locked=after))
            assert verdict.visible == before
            return {table.name for table in verdict.same}

        await rig.on_leader(*SCHEMA)
        assert await same() == INNODB
        assert await same("INSERT INTO app.top VALUES (1)") == {"strict", "Tree"}
        assert await same("INSERT INTO app.low VALUES (NULL)", replica_is_ahead=True) == INNODB - {"low"}
        assert await same("BEGIN", "INSERT INTO app.strict VALUES (1)", "SAVEPOINT s", "COMMIT") == {
            "top",
            "mid",
            "low",
        }
        assert await same("INSERT INTO app.aria VALUES (1)") == INNODB
        xa = ("XA START 'x'", "DELETE FROM app.low", "XA END 'x'", "XA PREPARE 'x'", "XA COMMIT 'x'")
        assert await same(*xa) == set()
        assert await same("ALTER TABLE app.aria ENGINE=InnoDB") == set()
        assert await same() == INNODB | {"aria"}

        monkeypatch.setattr(recent_changes, "MAX_SKIPPED", 0)
        await rig.on_leader("ALTER TABLE app.aria ENGINE=Aria", "INSERT INTO app.aria VALUES (1)")
        assert await same() == INNODB
