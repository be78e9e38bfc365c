"""An index in another order than its definition's is found on its member, and is repaired."""

import pytest

from tests.faults.fault_comparing import compared, repair, unlogged
from tests.faults.fault_rig import running_rig
from wolfscale.replication.comparison import indexes, rows

pytestmark = pytest.mark.faults

HASHED = "PARTITION BY HASH (id) PARTITIONS 2"
TABLES = {
    "small": ("PRIMARY KEY (id), KEY (mail)", "", 40, "mail"),
    "small_parts": ("PRIMARY KEY (id), KEY (mail)", HASHED, 40, "mail"),
    "parts": ("PRIMARY KEY (id), KEY (mail)", HASHED, 3000, "mail"),
    "second": ("PRIMARY KEY (id), KEY later (n, mail DESC)", "", 3000, "later"),
    "keyless": ("KEY (mail)", "", 3000, "mail"),
    "small_primary": ("PRIMARY KEY (mail, id)", "", 40, "PRIMARY"),
    "large_primary": ("PRIMARY KEY (mail, id)", HASHED, 3000, "PRIMARY"),
    "enum_primary": ("PRIMARY KEY (e, mail, id)", "", 3000, "PRIMARY"),
}
"""Each table has its keys, its options, its number of rows, and the index that gets out of order."""


def columns(collation):
    return f"id INT NOT NULL, n INT, e ENUM('z', 'a') NOT NULL, mail VARCHAR(40) COLLATE {collation} NOT NULL"


async def misorder(member, table):
    """Build a table in another collation on one server, and put its former definition back."""
    frm = member.database.data_directory / "demo" / f"{table}.frm"
    definition = frm.read_bytes()
    await unlogged(
        member, f"ALTER TABLE {table} MODIFY mail VARCHAR(40) COLLATE utf8mb4_bin NOT NULL, ALGORITHM=COPY"
    )
    frm.write_bytes(definition)
    await unlogged(member, f"FLUSH LOCAL TABLES {table}")


async def found_by_mail(member, table):
    return await unlogged(member, f"SELECT id FROM {table} WHERE e IN (1, 2) AND mail = 'user7' ORDER BY id")


@pytest.mark.parametrize("chunk", [20_000, 700])
async def test_index_in_another_collation_is_found_and_repaired(monkeypatch, chunk):
    monkeypatch.setattr(indexes, "CHUNK_ENTRIES", chunk)
    monkeypatch.setattr(rows, "MAX_CHUNK_ROWS", chunk)
    async with running_rig() as rig:
        first, second, third = rig.members.values()
        for table, (keys, options, count, _) in TABLES.items():
            await rig.on_leader(
                f"CREATE TABLE demo.{table} ({columns('utf8mb4_general_ci')}, {keys}) {options}",
                f"INSERT INTO demo.{table} SELECT seq, NULLIF(seq % 2, 0), 1 + seq % 2, "
                f"CONCAT(IF(seq % 3, 'user', 'User'), seq % 10) FROM demo.seq_1_to_{count}",
            )
        assert (await compared(rig)).differences == []
        for table in TABLES:
            await misorder(second, table)
        report = await compared(rig)
        # The rows of a table without a key are cut by its index, and seem to differ themselves.
        assert {(each.table, each.index) for each in report.differences if each.index} == {
            (table, index) for table, (*_, index) in TABLES.items() if (table, chunk) != ("keyless", 700)
        }
        assert {each.table for each in report.differences} == set(TABLES)
        assert all(each.groups == [[first.name, third.name], [second.name]] for each in report.differences)
        assert not (await repair(rig, second, *TABLES)).error
        report = await compared(rig)
        assert (report.differences, report.left_out) == ([], [])
        for table in TABLES:
            assert await found_by_mail(second, table) == await found_by_mail(first, table), table
