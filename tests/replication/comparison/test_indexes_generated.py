"""Each chunk of a sound index has the checksum that a table scan gives, so equal rows raise no alarm."""

from contextlib import asynccontextmanager
from itertools import pairwise, product

import pytest

from tests.replication.comparison.awkward_keys import awkward_keys
from tests.support.seeds import chance_from
from tests.support.single_server import fresh_node
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison import indexes
from wolfscale.replication.comparison.key_order import sorts_too_early
from wolfscale.replication.comparison.reader import rows_of
from wolfscale.replication.comparison.rows import describe
from wolfscale.replication.repair.wrong_indexes import has_misplaced_rows, has_wrong_index

pytestmark = pytest.mark.mariadb

NAME = TableName("d", "t")
UNREAD = (
    "KEY unread1 (n, g) IGNORED",
    "FULLTEXT unread2 (x)",
    "SPATIAL unread3 (p)",
    "UNIQUE unread4 (x, n) USING HASH",
    "KEY wolfscale_row_search (g, n)",
    "more INT /*M!110700 , e VECTOR(1) NOT NULL DEFAULT X'0000803F', VECTOR unread5 (e) */",
)


@asynccontextmanager
async def server():
    async with fresh_node() as node:
        await node.boot()
        async with node.reading() as reader, await node.database.connect() as writer:
            await writer.query("SET GLOBAL time_zone = '+05:00'")
            await writer.query("SET sql_log_bin = 0, sql_mode = 'ALLOW_INVALID_DATES', time_zone = DEFAULT")
            await writer.query("CREATE DATABASE d")
            yield reader, writer


async def cuts_of(reader, index):
    index = await index.fitted(reader)
    cuts = [await index.cut(reader, "TRUE", gaps=True)]
    while cuts[-1].rest != "FALSE":
        cuts.append(await index.cut(reader, cuts[-1].rest, gaps=True))
        assert len(cuts) < 200
    return cuts


def definition_for(kind, engine, chance):
    def key(*columns):
        return f"({', '.join(each + chance.choice(['', '', ' DESC']) for each in columns)})"

    parts = [f"k {kind} {chance.choice(['NULL', 'NOT NULL'])}", "n INT NOT NULL", "g INT"]
    parts += ["x TEXT DEFAULT 'wolf'", "at TIMESTAMP NULL DEFAULT '2026-01-01'"]
    parts += chance.choice(
        [[], [f"UNIQUE {key('n')}"], *([f"PRIMARY KEY {key(*c)}"] for c in ("n", "n", "kn"))]
    )
    parts += [
        f"KEY {key(*each)}" for each in chance.sample(["k", "g", "gk", "kg", ("k", "x(2)"), ("x(2)", "k")], 3)
    ]
    parts.append(f"UNIQUE {key(*'gkn')}")
    if engine != "Aria":
        parts += [f"v {kind} AS ({'RTRIM(k)' if 'CHAR' in kind else 'k'})", f"KEY {key('v')}"]
        parts += ["h INT AS (HOUR(at))", f"KEY {key('h', chance.choice(['at', 'g']))}"]
    option = chance.choice(["", "", "WITH SYSTEM VERSIONING", "PARTITION BY HASH (n) PARTITIONS 2"])
    if not option and engine != "Aria":
        parts += ["p POINT NOT NULL DEFAULT POINT(1, 2)", chance.choice(UNREAD)]
    return f"({', '.join(parts)}) ENGINE={engine} {option}"


async def test_chunks_of_sound_indexes_equal_a_table_scan_while_rows_change(monkeypatch):
    monkeypatch.setattr(indexes, "CHUNK_ENTRIES", 8)
    chance = chance_from(86)
    async with server() as (reader, writer):
        keys = await awkward_keys(writer, chance) | dict.fromkeys(("BIT(1)", "SET('b', 'a')"), "012")
        for kind, values in keys.items():
            engine = chance.choice(["InnoDB", "InnoDB", "InnoDB", "MyISAM", "Aria"])
            definition = definition_for(kind, engine, chance)
            await writer.query(f"CREATE OR REPLACE TABLE d.t {definition}")
            some = chance.choices([*values, "NULL"], k=60)
            listed = ", ".join(f"({value}, {n}, NULLIF({n % 3}, 0))" for n, value in enumerate(some))
            await writer.query(f"INSERT IGNORE INTO d.t (k, n, g) VALUES {listed}")
            table = await describe(reader, NAME, "")
            assert not await has_wrong_index(reader, table), definition
            assert not await has_misplaced_rows(reader, table), definition
            await rows_of(reader, "START TRANSACTION WITH CONSISTENT SNAPSHOT")
            if engine == "InnoDB":
                changed = "UPPER(k)" if "CHAR" in kind else some[1]
                await writer.query("UPDATE IGNORE d.t SET at = at + INTERVAL n HOUR WHERE n % 4 = 0")
                await writer.query(f"UPDATE IGNORE d.t SET k = {changed} WHERE n % 5 < 2")
                await writer.query("DELETE FROM d.t WHERE n % 7 = 0")
            for index in indexes.all_indexes(table):
                assert not index.name.startswith(("unread", "wolfscale"))
                if engine == "InnoDB":  # the checksum of a small table's index shows its sequence
                    plan = (await rows_of(reader, f"EXPLAIN {index.first_checksum(99, tag=0)}"))[-1]
                    assert plan[5] == index.name or (index.is_clustered and not plan[5]), (definition, plan)
                fitted = await index.fitted(reader)
                assert not await fitted.is_out_of_order(reader, "TRUE"), (definition, index.name)
                for cut in await cuts_of(reader, index):
                    assert not await fitted.is_out_of_order(reader, cut.chunk), (definition, cut)
                    sql = index.checksum(cut.chunk)
                    scan = sql.replace(f"FORCE INDEX (`{index.name}`)", "USE INDEX ()")
                    assert await rows_of(reader, sql) == await rows_of(reader, scan), (definition, sql)
            await rows_of(reader, "ROLLBACK")


async def test_any_two_values_of_any_type_in_the_wrong_order_are_noticed():
    async with server() as (reader, writer):
        for kind, values in (await awkward_keys(writer, chance_from(105))).items():
            await writer.query(f"CREATE OR REPLACE TABLE d.t (n SERIAL, k {kind} NULL, KEY (k))")
            listed = ", ".join(f"({value})" for value in [*values, "NULL"])
            await writer.query(f"INSERT IGNORE INTO d.t (k) VALUES {listed}")
            table = await describe(reader, NAME, "")
            [index] = [each for each in indexes.all_indexes(table) if each.name == "k"]
            if not index.key:
                continue
            pairs = "SELECT a.n, b.n FROM d.t a USE INDEX (), d.t b USE INDEX () WHERE NOT a.k <=> b.k"
            unequal = set(await rows_of(reader, pairs))
            entries = await rows_of(reader, "SELECT n FROM d.t FORCE INDEX (k) ORDER BY k")
            for ((first,), (second,)), descends in product(pairwise(entries), (False, True)):
                is_early = sorts_too_early([(table.declared[1], descends)])
                order = "k" if descends else "k DESC"
                found = await rows_of(
                    reader,
                    f"SELECT {is_early} AS early FROM d.t FORCE INDEX (k) WHERE n + 0 IN ({first}, {second}) "
                    f"HAVING early ORDER BY {order}",
                )
                assert bool(found) == ((first, second) in unequal), (kind, first, second)


@pytest.mark.parametrize("option", ["", "PARTITION BY HASH (id) PARTITIONS 2", "WITH SYSTEM VERSIONING"])
async def test_chunk_of_an_index_with_few_values_reads_only_its_own_entries(monkeypatch, option):
    async def reads():
        return sum(int(n) for _, n in await rows_of(reader, "SHOW STATUS LIKE 'Handler_read_next'"))

    monkeypatch.setattr(indexes, "CHUNK_ENTRIES", 200)
    monkeypatch.setattr(indexes, "MAX_ENTRIES", 600)
    async with server() as (reader, writer):
        await writer.query(
            "CREATE TABLE d.t (id INT PRIMARY KEY, n INT, e ENUM('z', 'a'), b BIT(1), s VARCHAR(9), u INT, "
            "at TIMESTAMP NULL, day DATE AS (DATE(at)), KEY (n), KEY (e), KEY (b), KEY (s, n), KEY (at), "
            "KEY (day), KEY down (n DESC), KEY mixed (e, at DESC), KEY prefix (s(2)), "
            f"{'KEY' if option else 'UNIQUE'} (u)) {option}"
        )
        await writer.query(
            "INSERT INTO d.t (id, n, e, b, s, u, at) SELECT seq, NULLIF(seq % 3, 0), NULLIF(seq % 3, 0), "
            "seq % 2, seq % 2, IF(seq % 2, seq, NULL), "
            "'2026-01-01' + INTERVAL seq % 2 DAY FROM d.seq_1_to_6000"
        )
        partly = {}
        for index in indexes.indexes_of(await describe(reader, NAME, "")):
            fitted, cuts, entries = await index.fitted(reader), await cuts_of(reader, index), 0
            for cut in cuts:
                before, sql = await reads(), index.checksum(cut.chunk)
                count = int((await rows_of(reader, sql))[0][0])
                assert await reads() - before < 250, sql
                before = await reads()
                assert not await fitted.is_out_of_order(reader, cut.chunk)
                assert await reads() - before < 250, sql
                [plan] = await rows_of(reader, sql.replace("SELECT", "EXPLAIN SELECT"))
                assert not count or "Using index" in plan[-1].split("; "), plan
                entries += count
            assert any(cut.has_gap for cut in cuts) == (entries != 6000)
            if entries != 6000:
                partly[index.name] = entries
        if "PARTITION" in option:
            assert partly["u"] == 3000
        else:
            assert partly == {"prefix": 0} | ({} if option else {"u": 3000})
