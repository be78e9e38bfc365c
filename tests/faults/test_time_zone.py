"""A follower computes generated columns in the global time zone."""

import pytest

from tests.faults.fault_comparing import compared
from tests.faults.fault_rig import running_rig

pytestmark = pytest.mark.faults

TABLE = "(id INT KEY, n INT, at TIMESTAMP NULL, day DATE AS (DATE(at)) VIRTUAL, KEY (day))"
ROWS = "(id, n, at) SELECT seq, 0, '2026-01-01' + INTERVAL seq HOUR FROM demo.seq_1_to_48"


async def test_fact_40_index_on_a_virtual_column_stays_right_after_ddl_in_another_zone():
    async with running_rig(2) as rig:

        async def assert_equal_after_update():
            await rig.on_leader("SET time_zone = DEFAULT", "UPDATE demo.t SET at = at + INTERVAL 5 HOUR")
            await rig.level()
            for sql in ("SELECT day, id FROM demo.t FORCE INDEX (day)", "CHECK TABLE demo.t"):
                sql = f"SET STATEMENT time_zone = @@GLOBAL.time_zone FOR {sql}"
                first, second = [(await member.database.query(sql)).rows for member in rig.alive]
                assert first == second
            # A clone or an error would also give the follower new threads.
            assert feed.statistics.dumps == dumps

        await rig.level()
        feed = rig.members[2].feed
        dumps = feed.statistics.dumps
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
