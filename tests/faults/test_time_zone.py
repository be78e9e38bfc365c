"""A follower computes generated columns in the global time zone."""

import pytest
import trio

from tests.faults.fault_comparing import compared, repair, unlogged
from tests.faults.fault_rig import running_rig
from tests.support.waiting import until
from wolfscale.replication.mariadb.replica.local_changes import alter_locally

pytestmark = pytest.mark.faults

IN_GLOBAL_ZONE = "SET time_zone = DEFAULT"
TABLE = "(id INT KEY, n INT, at TIMESTAMP NULL, day DATE AS (DATE(at)) VIRTUAL, KEY (day))"
ROWS = "(id, n, at) SELECT seq, 0, '2026-01-01' + INTERVAL seq HOUR FROM demo.seq_1_to_48"


async def assert_same_days(rig, *tables):
    await rig.level()
    for table in tables:
        for sql in (
            f"SELECT day FROM {table} FORCE INDEX (day) ORDER BY day",
            f"SELECT day, id FROM {table} FORCE INDEX (day) ORDER BY day, id",
            f"CHECK TABLE {table}",
        ):
            leader, follower = [await unlogged(member, IN_GLOBAL_ZONE, sql) for member in rig.alive]
            assert leader == follower != [], sql


async def test_fact_40_index_on_a_virtual_column_stays_right_after_ddl_in_another_zone():
    async with running_rig(2) as rig:

        async def assert_equal_after_update():
            await rig.on_leader("SET time_zone = DEFAULT", "UPDATE demo.t SET at = at + INTERVAL 5 HOUR")
            await assert_same_days(rig, "t")
            # A clone or an error would also give the follower new threads.
            assert binlog_server.statistics.dumps == dumps

        await rig.level()
        binlog_server = rig.members[2].binlog_server
        dumps = binlog_server.statistics.dumps
        await rig.on_leader("SET GLOBAL time_zone = '-07:00'")
        await rig.leader.lifecycle.settings.record(["time_zone"], [], "ann")
        await rig.on_leader(
            "SET time_zone = DEFAULT", f"CREATE TABLE demo.t {TABLE}", f"INSERT INTO demo.t {ROWS}"
        )
        await assert_equal_after_update()
        await rig.on_leader(
            "SET time_zone = '+11:00'", "CREATE TABLE demo.other (at TIMESTAMP DEFAULT '2020-01-01')"
        )
        await assert_equal_after_update()


async def test_fact_40_commit_and_savepoint_leave_no_zone_behind():
    insert = "INSERT demo.{} SELECT '2020-01-01' FROM demo.seq_1_to_{}".format
    block = "BEGIN NOT ATOMIC START TRANSACTION; {0}; SAVEPOINT s; {0}; COMMIT; END".format
    async with running_rig(2) as rig:
        await rig.on_leader(
            IN_GLOBAL_ZONE,
            "CREATE TABLE demo.t (at TIMESTAMP NULL, hour INT AS (HOUR(at)) STORED, u BLOB UNIQUE)",
            "CREATE TABLE demo.heap (at TIMESTAMP NULL) ENGINE=MyISAM",
            "CREATE TABLE demo.other (at TIMESTAMP NULL)",
        )
        for sql in (insert("heap", 1), block(insert("other", 1)), block(insert("other", 60_000))):
            # Each worker thread has a zone of its own.
            await rig.on_leader("SET time_zone = '+11:07'", sql, IN_GLOBAL_ZONE, *[insert("t (at)", 1)] * 8)
            await rig.level()
            leader, follower = [await unlogged(member, "SELECT DISTINCT hour FROM t") for member in rig.alive]
            assert leader == follower


async def test_fact_40_stored_column_differs_only_if_it_was_written_in_another_zone():
    columns = "id INT KEY, n INT, at TIMESTAMP NULL, day DATE AS (DATE(at)) STORED"
    async with running_rig(2) as rig:
        await rig.on_leader(
            f"CREATE TABLE demo.plain ({columns})", f"CREATE TABLE demo.hashed ({columns}, u BLOB UNIQUE)"
        )

        async def differing_after_writes():
            for name in ("demo.plain", "demo.hashed"):
                await rig.on_leader("SET time_zone = '+11:00'", f"TRUNCATE {name}", f"INSERT {name} {ROWS}")
            return {each.table for each in (await compared(rig)).differences}

        await rig.set_time_zone("+11:00")
        assert not await differing_after_writes()
        await rig.set_time_zone("-07:00")
        is_old = rig.leader.database.version.startswith("10.")
        assert await differing_after_writes() == ({"hashed"} if is_old else {"hashed", "plain"})
        await rig.on_leader(
            "SET time_zone = DEFAULT",
            *(f"ALTER TABLE demo.{name} FORCE, ALGORITHM=COPY" for name in ("plain", "hashed")),
        )
        assert not (await compared(rig)).differences


async def test_conflicts_and_local_rebuilds_compute_in_the_global_zone():
    stored = TABLE.replace("VIRTUAL", "STORED")
    tables = {"indexed": TABLE, "hashed": stored.replace("n INT", "n BLOB, UNIQUE (n, id)")}
    async with running_rig(2) as rig:
        leader, follower = rig.members.values()
        await rig.set_time_zone("-07:00")
        for name, definition in tables.items():
            await rig.on_leader(
                IN_GLOBAL_ZONE, f"CREATE TABLE demo.{name} {definition}", f"INSERT demo.{name} {ROWS}"
            )
            await unlogged(leader, IN_GLOBAL_ZONE, f"INSERT {name} (id, at) VALUES (0, '2026-01-01 15:00')")
            await rig.on_leader(IN_GLOBAL_ZONE, f"UPDATE demo.{name} SET at = at + INTERVAL 5 HOUR")
        await assert_same_days(rig, *tables)
        await alter_locally(follower.database, ("demo", "indexed"), "FORCE")
        await assert_same_days(rig, "indexed")
        assert follower.lifecycle.statistics.repairs == follower.lifecycle.statistics.clones == 0


async def test_repair_leaves_the_leaders_indexes_even_for_the_hour_that_occurs_twice(monkeypatch):
    monkeypatch.setenv("TZ", "EST5EDT,M3.2.0,M11.1.0")
    options = (
        "",
        "ENGINE=MyISAM",
        "ENGINE=Aria",
        "WITH SYSTEM VERSIONING",
        "PARTITION BY KEY () PARTITIONS 2",
    )
    shapes = [
        f"{TABLE.replace('VIRTUAL', kind)} {each}" for kind in ("VIRTUAL", "STORED") for each in options
    ]
    shapes.remove(f"{TABLE} ENGINE=Aria")  # MariaDB refuses it
    tables = {f"t{number}": shape for number, shape in enumerate(shapes)}
    async with running_rig(2) as rig:
        follower = rig.members[2]
        await rig.on_leader(
            "CREATE TABLE demo.hours (id INT, n INT, at TIMESTAMP NULL)",
            f"INSERT demo.hours {ROWS.replace('01-01', '11-01')}",
            IN_GLOBAL_ZONE,
            *(f"CREATE TABLE demo.{name} {shape}" for name, shape in tables.items()),
            *(f"INSERT demo.{name} (id, n, at) SELECT * FROM demo.hours" for name in tables),
        )
        await rig.level()
        assert await unlogged(follower, IN_GLOBAL_ZONE, "SELECT COUNT(DISTINCT CONCAT(at)) FROM t0") == [
            ("47",)
        ]
        assert not (await repair(rig, follower, *tables)).fetched_rows
        await unlogged(follower, IN_GLOBAL_ZONE, *(f"UPDATE {name} SET n = id % 2" for name in tables))
        await repair(rig, follower, *tables)
        await assert_same_days(rig, *tables)
        assert not (await compared(rig)).differences
        assert follower.lifecycle.statistics.clones == 0


async def test_repair_leaves_the_leaders_indexes_in_a_zone_that_has_not_always_been_utc(monkeypatch):
    monkeypatch.setenv("TZ", "Africa/Sao_Tome")  # an hour ahead in 2018 only
    async with running_rig(2) as rig:
        follower = rig.members[2]
        rows = ROWS.replace("2026-01", "2018-06")
        await rig.on_leader(IN_GLOBAL_ZONE, f"CREATE TABLE demo.t {TABLE}", f"INSERT demo.t {rows}")
        await rig.level()
        assert await unlogged(follower, "SELECT HOUR(MIN(at)) FROM t") == [("0",)]
        await unlogged(follower, IN_GLOBAL_ZONE, "DELETE FROM t")
        await repair(rig, follower, "t")
        await assert_same_days(rig, "t")


async def test_conflict_on_a_key_that_depends_on_the_zone_overwrites_no_row():
    async with running_rig(2) as rig:
        leader, follower = rig.members.values()
        await rig.set_time_zone("-07:00")
        await rig.on_leader(
            IN_GLOBAL_ZONE,
            f"CREATE TABLE demo.t {TABLE.replace('KEY (day)', 'UNIQUE (day)')}",
            "INSERT demo.t (id, at) VALUES (1, '2026-01-01 10:00')",
        )
        await unlogged(leader, IN_GLOBAL_ZONE, "DELETE FROM t")
        await rig.on_leader(IN_GLOBAL_ZONE, "INSERT demo.t (id, at) VALUES (2, '2026-01-01 22:00')")
        await rig.level()
        assert await unlogged(follower, "SELECT id FROM t") == [("1",)]
        assert "omission" in {each.cause for each in follower.lifecycle.concerns.current}


async def test_repair_after_a_crash_applies_the_log_in_the_global_zone():
    async with running_rig(3) as rig:
        follower = rig.members[2]
        await rig.set_time_zone("-07:00")
        await rig.on_leader(
            IN_GLOBAL_ZONE,
            "CREATE TABLE demo.t (at TIMESTAMP NULL, hour INT AS (HOUR(at)) STORED, u BLOB UNIQUE)",
            "CREATE TABLE demo.heap (n INT) ENGINE=MyISAM",
        )
        await rig.level()
        await rig.settled(follower)

        async def crash(*_):
            follower.kill()
            await trio.sleep_forever()

        follower.hook(before_checkpoint=crash)
        await rig.on_leader("INSERT demo.heap VALUES (1)")
        await until(lambda: not follower.alive)
        await follower.wait_dead()
        await rig.on_leader(IN_GLOBAL_ZONE, "INSERT demo.t (at) VALUES ('2026-01-01 05:00')")
        follower.hook()
        follower.start()
        await rig.level()
        assert (follower.lifecycle.statistics.repairs, follower.lifecycle.statistics.clones) == (1, 0)
        assert await unlogged(follower, "SELECT hour FROM t") == [("5",)]
