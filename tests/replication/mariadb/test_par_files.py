"""A .par file that the node writes is the one that MariaDB has written."""

import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.single_server import fresh_node
from wolfscale.replication.mariadb.par_files import listed_partitions, par_file, restore_par_files

RANGES = (
    "PARTITION BY RANGE (id) {} (PARTITION z VALUES LESS THAN (5) COMMENT 'PARTITION `x`', "
    "PARTITION `a-b` VALUES LESS THAN (9), PARTITION `con` VALUES LESS THAN MAXVALUE)"
)
VERSIONS = "WITH SYSTEM VERSIONING PARTITION BY SYSTEM_TIME LIMIT 9 {}"
SUBPARTITIONS = ("", "SUBPARTITION BY KEY (id)", "SUBPARTITION BY LINEAR HASH (id) SUBPARTITIONS 2")
CLAUSES = (
    "PARTITION BY HASH (id)",
    "PARTITION BY KEY (id) PARTITIONS 11",
    "PARTITION BY HASH (`partitions`) (PARTITION `日本`, PARTITION `März`, PARTITION `by`)",
    "PARTITION BY LIST (id) (PARTITION d DEFAULT, PARTITION c VALUES IN (1))",
    "PARTITION BY LIST (id) SUBPARTITION BY HASH (id) (PARTITION b VALUES IN (1) "
    "(SUBPARTITION y, SUBPARTITION x), PARTITION a VALUES IN (2) (SUBPARTITION w, SUBPARTITION v))",
    VERSIONS.format("PARTITIONS 3"),
    *(each.format(sub) for each, sub in itertools.product((RANGES, VERSIONS), SUBPARTITIONS)),
)


@pytest.mark.mariadb
async def test_fact_16_emptied_par_files_are_written_as_mariadb_wrote_them():
    async with fresh_node() as node:
        await node.boot()
        await node.database.query("CREATE DATABASE app")
        for number, (engine, clause) in enumerate(itertools.product(("InnoDB", "Aria"), CLAUSES)):
            columns = "(id INT, `partitions` INT COMMENT ' PARTITION BY KEY ()')"
            await node.database.query(f"CREATE TABLE app.t{number} {columns} ENGINE={engine} {clause}")
        written = {path: path.read_bytes() for path in node.database.data_directory.glob("app/*.par")}
        assert len(written) == 2 * len(CLAUSES)
        for path, data in written.items():
            engines = {".ibd": "InnoDB", ".MAI": "Aria"}
            files = [each for each in path.parent.glob(f"{path.stem}#P#*") if each.suffix in engines]
            assert listed_partitions(data) == {
                e.stem.removeprefix(path.stem): engines[e.suffix] for e in files
            }
            path.write_bytes(b"")
        restore_par_files(node.database.data_directory)
        assert {path: path.read_bytes() for path in written} == written


@given(st.lists(st.sampled_from(" ".join(CLAUSES).split()) | st.text(max_size=3), max_size=12))
def test_any_clause_gives_whole_words_or_nothing(words):
    clause = " ".join([" PARTITION BY", *words]).encode()
    assert len(par_file(bytes(64) + len(clause).to_bytes(4, "little") + clause + b"\0")) % 4 == 0


@given(st.data())
def test_par_file_that_is_cut_or_has_a_wrong_bit_lists_no_other_partitions(data):
    clause = b" PARTITION BY KEY (id) PARTITIONS 2"
    par = par_file(bytes(61) + b"\x0c\0\0" + len(clause).to_bytes(4, "little") + clause + b"\0")
    listed = {"#P#p0": "InnoDB", "#P#p1": "InnoDB"}
    assert listed_partitions(par) == listed
    flipped = int.from_bytes(par) ^ 1 << data.draw(st.integers(0, 8 * len(par) - 1))
    assert listed_partitions(flipped.to_bytes(len(par))) in ({}, listed)
    assert listed_partitions(par[: data.draw(st.integers(0, len(par)))]) in ({}, listed)
    assert listed_partitions(data.draw(st.binary(max_size=40))) == {}
