"""A comparison names the members with a corrupt table, and a repair replaces it from a sound one only."""

import pytest

from tests.faults.fault_comparing import compared, repair, unlogged
from tests.faults.fault_rig import running_rig

pytestmark = pytest.mark.faults

PAGE_BYTES = 16384
FIRST_ROOT, SECOND_ROOT, A_LEAF = 3, 4, 9


async def corrupt(rig, member, pages):
    await unlogged(member, f"FLUSH TABLES {', '.join(pages)} FOR EXPORT")
    await member.stop()
    for table, page in pages.items():
        with (member.database.data_directory / "demo" / f"{table}.ibd").open("r+b") as file:
            file.seek(page * PAGE_BYTES + 5000)
            file.write(b"\xa5" * 8)
    member.start()
    await rig.level()


async def test_corrupt_pages_are_reported_and_replaced_and_never_copied():
    pages = {"leaf": A_LEAF, "root": FIRST_ROOT, "secondary": SECOND_ROOT}
    async with running_rig(members=2) as rig:
        sound, damaged = rig.members.values()
        for table in pages:
            await rig.on_leader(
                f"CREATE TABLE demo.{table} (id INT PRIMARY KEY, a INT, b TEXT, KEY (a)) "
                "SELECT seq id, seq a, REPEAT('b', 900) b FROM demo.seq_1_to_200"
            )
        await rig.level()
        await unlogged(damaged, "DELETE FROM secondary WHERE id = 1")
        await corrupt(rig, damaged, pages)
        for leader in (sound, damaged):
            if rig.leader is not leader:
                rig.log.elect(leader.number)
            report = await compared(rig)
            found = {each.table: (each.corrupt, each.groups) for each in report.differences}
            assert found["leaf"] == found["root"] == (["node-2"], [["node-1"], ["node-2"]])

        assert "gives error" in (await repair(rig, sound, "leaf", "root")).error
        assert await unlogged(sound, "SELECT COUNT(*) FROM leaf JOIN root USING (id, b)") == [("200",)]

        rig.log.elect(sound.number)
        assert (await repair(rig, damaged, *pages)).fetched_rows >= 600
        assert await rig.differences() == []
        assert {row[3] for row in await unlogged(damaged, f"CHECK TABLE {', '.join(pages)}")} == {"OK"}
        assert damaged.lifecycle.statistics.clones == 0


@pytest.mark.parametrize("engine", ["MyISAM", "Aria TRANSACTIONAL=0", "CSV"])
async def test_table_that_was_only_open_at_a_crash_is_compared_by_its_rows(engine):
    async with running_rig(members=2) as rig:
        _, crashed = rig.members.values()
        for table in ("same", "other"):
            await rig.on_leader(f"CREATE TABLE demo.{table} (a INT NOT NULL) ENGINE={engine}")
            await rig.on_leader(f"INSERT INTO demo.{table} VALUES (1)")
        await rig.level()
        await unlogged(crashed, "UPDATE same SET a = 2", "UPDATE same SET a = 1", "UPDATE other SET a = 2")
        files = {
            path: path.read_bytes() for path in (crashed.database.data_directory / "demo").glob("*.[MC]*")
        }
        await unlogged(crashed, "FLUSH TABLES")
        for path, content in files.items():
            path.write_bytes(content)
        report = await compared(rig)
        assert [(each.table, each.corrupt) for each in report.differences] == [("other", [])]
