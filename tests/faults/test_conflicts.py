"""A follower whose rows differ from the leader's applies the log, and loses no row of its own.

With two members nobody can tell which is right, so the data stays as the log has left it.
"""

import pytest

from tests.faults.fault_comparing import unlogged
from tests.faults.fault_rig import running_rig
from tests.support.waiting import until
from wolfscale.mysql.changed_tables import TableName

pytestmark = pytest.mark.faults

KEYED = "(id INT PRIMARY KEY, a INT)"
LOSE = "DELETE FROM {t} WHERE id > 1"
XA = ["XA START 'x'", "INSERT {t} VALUES (2, 9)", "XA END 'x'", "XA PREPARE 'x'", "XA COMMIT 'x'"]
CASES = {
    # name: definition, the leader's damage, its statements, the follower's rows, its cause, its saved row
    "same_key": (
        KEYED,
        LOSE,
        ["INSERT {t} VALUES (4, 4), (2, 9), (5, 5)"],
        "1:1 2:9 3:3 4:4 5:5",
        "conflict",
        "(2,2)",
    ),
    "other_key": (
        "(id INT PRIMARY KEY, a INT UNIQUE)",
        LOSE,
        ["INSERT {t} VALUES (7, 2)"],
        "1:1 3:3 7:2",
        "conflict",
        "(2,2)",
    ),
    "prefix": (
        "(id INT PRIMARY KEY, a TEXT, UNIQUE (a(1)))",
        LOSE,
        ["INSERT {t} VALUES (7, 29)"],
        "1:1 3:3 7:29",
        "conflict",
        "(2,'2')",
    ),
    "generated": (
        "(id INT PRIMARY KEY, a INT UNIQUE, g INT AS (2 * a) STORED)",
        LOSE,
        ["REPLACE {t} (id, a) VALUES (1, 8), (2, 9)"],
        "1:8 2:9 3:3",
        "conflict",
        "",
    ),
    "generated_missing": (
        "(id INT PRIMARY KEY, a INT, g INT AS (2 * a) STORED, v INT AS (3 * a), KEY (v))",
        "INSERT {t} (id, a) VALUES (4, 4), (5, 5), (6, 6)",
        ["REPLACE {t} (id, a) VALUES (1, 8), (4, 9)", "UPDATE {t} SET a = 7 WHERE id IN (2, 5)"],
        "1:8 2:7 3:3 4:9 5:7",
        "conflict",
        "",
    ),
    "moved": (KEYED, LOSE, ["UPDATE {t} SET id = 2"], "2:1 3:3", "conflict", "(2,2)"),
    "missing": (
        KEYED,
        "INSERT {t} VALUES (4, 4), (5, 5), (6, 6)",
        ["UPDATE {t} SET a = a + 1 WHERE id < 5", "DELETE FROM {t} WHERE id IN (1, 5)"],
        "2:3 3:4 4:5",
        "conflict",
        "",
    ),
    "myisam": (
        f"{KEYED} ENGINE=MyISAM",
        LOSE,
        ["INSERT {t} VALUES (4, 4), (2, 9), (5, 5)"],
        "1:1 2:9 3:3 4:4 5:5",
        "conflict",
        "(2,2)",
    ),
    "parted": (
        f"{KEYED} PARTITION BY HASH (id) PARTITIONS 2",
        LOSE,
        ["INSERT {t} VALUES (2, 9)"],
        "1:1 2:9 3:3",
        "conflict",
        "(2,2)",
    ),
    "prepared": (KEYED, LOSE, XA, "1:1 2:9 3:3", "conflict", "(2,2)"),
    "marked": (
        KEYED,
        LOSE,
        ["BEGIN", "INSERT {t} VALUES (4, 4)", "SAVEPOINT `a b`", "INSERT {t} VALUES (2, 9)", "COMMIT"],
        "1:1 2:9 3:3 4:4",
        "conflict",
        "(2,2)",
    ),
    "keyless": (
        "(id INT, a INT)",
        "UPDATE {t} SET a = 0 WHERE id = 2",
        ["UPDATE {t} SET a = a + 1"],
        "1:2 2:2 3:4",
        "omission",
        "",
    ),
    "narrower": (
        KEYED,
        "ALTER TABLE {t} MODIFY a TEXT",
        ["INSERT {t} VALUES (4, 4)"],
        "1:1 2:2 3:3",
        "omission",
        "",
    ),
}


async def rows_of(member, table):
    [(text,)] = await unlogged(
        member, f"SELECT GROUP_CONCAT(id, ':', a ORDER BY id SEPARATOR ' ') FROM {table}"
    )
    return text


async def test_changes_that_do_not_fit_are_made_where_a_key_allows_and_reported():
    async with running_rig(members=2) as rig:
        leader, follower = rig.members.values()
        for name, (definition, *_) in CASES.items():
            await rig.on_leader(
                f"CREATE TABLE demo.{name} {definition} SELECT seq id, seq a FROM demo.seq_1_to_3"
            )
        await rig.on_leader(
            "USE demo",
            "CREATE TABLE child (id INT, a INT, FOREIGN KEY (id) REFERENCES same_key (id) ON DELETE CASCADE)",
            "INSERT child VALUES (2, 2)",
            "CREATE TRIGGER counting AFTER INSERT ON same_key FOR EACH ROW INSERT child VALUES (1, 0)",
        )
        await rig.level()
        for name, (_, damage, statements, *_) in CASES.items():
            await unlogged(leader, damage.format(t=name))
            await rig.on_leader("USE demo", *(each.format(t=name) for each in statements))
        await rig.level()
        findings = follower.lifecycle.findings
        await until(lambda: len(findings.current.differing) == len(CASES), lambda: str(findings.current))
        assert not any(verdict.sound for verdict in findings.current.differing)
        assert follower.lifecycle.statistics.failures == 0
        computed = "SELECT id, g, v FROM generated_missing FORCE INDEX (v) WHERE v > 20"
        assert await unlogged(follower, computed) == await unlogged(leader, computed) != []

        # Neither does a crash that puts everything in doubt give the disputed rows away.
        await unlogged(leader, "SET foreign_key_checks = 0", "INSERT child VALUES (2, 2)")
        assert await rows_of(follower, "child") == "1:0 1:0 1:0 2:2"
        causes = {(each.table.name, each.cause) for each in follower.lifecycle.concerns.current}
        assert causes == {(name, case[4]) for name, case in CASES.items()}
        await follower.database.query("INSERT demo.child VALUES (1, 1)")
        follower.kill_server()
        await rig.until(lambda: follower.lifecycle.statistics.repairs > 0)
        await rig.level()
        assert await unlogged(follower, "SELECT SUM(g) FROM generated") == [("40",)]
        saved = "".join(path.read_text() for path in (follower.directory / "replaced-rows").iterdir())
        for name, (*_, rows, _, displaced) in CASES.items():
            assert await rows_of(follower, name) == rows, name
            assert not displaced or f"`{name}` (`id`, `a`) VALUES\n{displaced}" in saved, name


async def test_error_that_a_client_has_made_up_does_not_count_as_corruption():
    async with running_rig(members=1) as rig:
        await rig.on_leader(
            "CREATE TABLE demo.whole (a INT)", "CREATE TABLE demo.torn ENGINE=MyISAM SELECT 1 a"
        )
        lifecycle = rig.leader.lifecycle
        await unlogged(rig.leader, "FLUSH LOCAL TABLES")
        (rig.leader.database.data_directory / "demo" / "torn.MYD").write_bytes(b"")
        for table in ("whole", "torn"):
            lifecycle.corruption.suspect(f"Index for table '{table}' is corrupt; try to repair it")
        await until(lambda: bool(lifecycle.concerns.current))
        assert [each.table for each in lifecycle.concerns.current] == [TableName("demo", "torn")]
        await rig.on_leader("DROP TABLE demo.torn")
        await until(lambda: not lifecycle.concerns.current)
