"""After an undo, all members have the rows of a plain MariaDB that never ran the mistake."""

import itertools
from functools import partial
from unittest.mock import AsyncMock

import pytest

from tests.end_to_end.undo.column_values import ALL_VALUES, VALUES
from tests.end_to_end.undo.mistakes import LENIENT, commit, undo_all
from tests.support.cluster.commands import run
from tests.support.contents import contents
from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import chance_from
from wolfscale.backup.undo import plan
from wolfscale.demo.servers import query_server

pytestmark = pytest.mark.cluster


@pytest.fixture(scope="module")
def oracle():
    with ScratchMariaDB() as server:
        yield server


class Twins:
    """The cluster and the oracle get all statements but the mistakes."""

    def __init__(self, cluster, oracle):
        self._cluster, self._oracle = cluster, oracle

    async def begin(self, *statements):
        await self.run("CREATE OR REPLACE DATABASE demo COLLATE utf8mb4_general_ci", "USE demo", *statements)

    def run_on_oracle(self, *statements):
        self._oracle.execute(LENIENT, "CREATE DATABASE IF NOT EXISTS demo", "USE demo", *statements)

    async def run(self, *statements):
        self.run_on_oracle(*statements)
        await run(self._cluster, 1, [LENIENT, *statements])

    async def checksums(self):
        """Return the checksums of the tables, which must be sound and equal on all members."""
        cluster = self._cluster
        await cluster.wait_level()
        first, *others = [await _checksums(partial(cluster.run_on, number)) for number in cluster.numbers]
        assert first
        assert all(other == first for other in others)
        for number in cluster.numbers:
            checked = await cluster.query(number, f"CHECK TABLE {', '.join(first)}")
            assert [row for row in checked if row[3] != "OK"] == []
        return first

    async def assert_equal(self):
        wanted = await _checksums(partial(query_server, (self._oracle.socket_path, "root", "")))
        assert await self.checksums() == wanted


async def _checksums(execute):
    found = (await contents(execute)).items()
    return {label.split(" of ")[1]: value for label, value in found if label.startswith("checksum of `demo`")}


@pytest.fixture
def twins(cluster, oracle):
    return Twins(cluster, oracle)


async def test_every_later_value_of_every_type_is_kept_and_all_others_go_back(cluster, twins):
    chance, schema, mistake, later = chance_from(1), [], [], []
    for number, (kind, values) in enumerate(ALL_VALUES.items()):
        values, rows = (*values, "NULL"), []
        for key, (wrong, last) in enumerate(itertools.product(values, repeat=2)):
            rows.append(f"({key}, {chance.choice([each for each in values if each != wrong])})")
            mistake.append(f"UPDATE t{number} SET v = {wrong} WHERE id = {key}")
            later += [f"UPDATE t{number} SET v = {last} WHERE id = {key}"] * (last != wrong)
        schema.append(f"CREATE TABLE t{number} (id INT PRIMARY KEY, v {kind} NULL)")
        schema.append(f"INSERT INTO t{number} VALUES {', '.join(rows)}")
    await twins.begin(*schema)
    gtid = await commit(cluster, *mistake)
    await twins.run("BEGIN", *later, "COMMIT")
    _, foreseen, left = await undo_all(cluster, gtid)
    await twins.assert_equal()
    assert foreseen == left == len(later)


async def test_rows_are_found_by_a_key_of_every_type(cluster, twins):
    schema, mistake, later = [], [], []
    for number, (kind, values) in enumerate(VALUES.items()):
        rows = ", ".join(f"({value}, {part})" for value in values for part in (1, 2, 3, 4))
        schema.append(f"CREATE TABLE t{number} (k {kind}, part INT, v INT, PRIMARY KEY (k, part))")
        schema.append(f"INSERT IGNORE INTO t{number} (k, part) VALUES {rows}")
        mistake.append(f"UPDATE t{number} SET v = 1, part = IF(part = 2, 9, part) WHERE part < 3")
        mistake.append(f"DELETE FROM t{number} WHERE part IN (3, 4)")
        later.append(f"REPLACE INTO t{number} VALUES ({values[1]}, 4, 7)")
    await twins.begin(*schema)
    gtid = await commit(cluster, *mistake)
    await twins.run(*later)
    _, foreseen, left = await undo_all(cluster, gtid)
    await twins.assert_equal()
    assert foreseen == left == len(later)


FEATURES = (
    "twice BIGINT AS (a * 2) STORED",
    "thrice BIGINT AS (a * 3) VIRTUAL, KEY (thrice)",
    "of_later BIGINT AS (later + 1) VIRTUAL, KEY (of_later, a)",
    "kept BIGINT AS (later + 2) STORED",
    "hidden INT INVISIBLE DEFAULT (a + 1)",
    "stamp TIMESTAMP NOT NULL DEFAULT '2020-01-01' ON UPDATE CURRENT_TIMESTAMP",
    "UNIQUE (`o``dd name`) USING HASH",
    "FULLTEXT (`o``dd name`)",
    "CHECK (a >= 0)",
)


@pytest.mark.parametrize("seed", range(8))
async def test_generated_transactions_are_undone_beside_later_changes_and_then_redone(
    cluster, twins, monkeypatch, seed
):
    chance, names = chance_from(seed), itertools.count()
    monkeypatch.setattr(plan, "PIECE_STEPS", chance.choice((7, 30, 5000)))
    kinds = {f"c{number}": kind for number, kind in enumerate(list(ALL_VALUES)[seed::8])}
    features = [each for each in FEATURES if seed and chance.random() < 0.6]
    parts = ", ".join([*(f"{name} {kind} NULL" for name, kind in kinds.items()), *features])

    def assignments(count):
        values = {name: chance.choice((*ALL_VALUES[kind], "NULL")) for name, kind in kinds.items()}
        values |= {"a": chance.randrange(9), "`o``dd name`": f"CONCAT(id, ' word{next(names)}')"}
        return ", ".join(f"{name} = {values[name]}" for name in chance.sample(list(values), count))

    def wrong():
        # Later changes go to the rows from 30 to 49, so the mistakes only update those.
        key = chance.randrange(25)
        return chance.choice(
            (
                f"UPDATE t SET {assignments(2)} WHERE id % 5 = {key % 5}",
                f"DELETE FROM t WHERE id BETWEEN {key} AND {key + 3}",
                f"REPLACE INTO t SET id = {key}, {assignments(5)}",
                f"UPDATE IGNORE t SET id = id + 1 WHERE id BETWEEN {key} AND {key + 3} ORDER BY id DESC",
                "SAVEPOINT nested",
            )
        )

    await twins.begin(
        f"CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, a INT, later INT, `o``dd name` TEXT, {parts})"
        + " PARTITION BY HASH (id) PARTITIONS 3" * (not seed),
        "CREATE TABLE fired (event CHAR(6) PRIMARY KEY, times INT)",
        *(
            f"CREATE TRIGGER on_{event} AFTER {event} ON t FOR EACH ROW "
            f"INSERT INTO fired VALUES ('{event}', 1) ON DUPLICATE KEY UPDATE times = times + 1"
            for event in ("INSERT", "DELETE")
        ),
        *(f"INSERT INTO t SET id = {key}, {assignments(len(kinds))}" for key in range(50)),
    )
    gtids = []
    for number in range(3):
        gtids.append(await commit(cluster, "SET timestamp = 1700000001", *(wrong() for _ in range(8))))
        some = tuple(chance.sample(range(30, 50), 6))
        await twins.run(
            f"SET timestamp = {1700000000 + number}", f"UPDATE t SET later = {number} WHERE id IN {some}"
        )
    with_mistake = await twins.checksums()
    pieces, *conflicts = await undo_all(cluster, *gtids)
    assert conflicts == [0, 0]
    await twins.assert_equal()
    await undo_all(cluster, *pieces)
    assert await twins.checksums() == with_mistake
    await undo_all(cluster, *gtids)
    await twins.assert_equal()


def _keyed_statement(chance):
    table, one, other = chance.choice(("parent", "child")), chance.randrange(24), chance.randrange(24)
    return chance.choice(
        (
            f"DELETE IGNORE FROM {table} WHERE id = {one}",
            f"DELETE IGNORE FROM child WHERE up = {one}",
            f"INSERT IGNORE INTO {table} VALUES ({one}, '{chance.choice('nN')}{other}', NULL)",
            f"UPDATE IGNORE {table} SET name = 'N{other}' WHERE id = {one}",
            f"UPDATE IGNORE {table} SET up = NULLIF({other}, id) WHERE id = {one}",
            f"UPDATE IGNORE {table} SET id = {other} WHERE id = {one}",
        )
    )


@pytest.mark.parametrize("seed", range(8))
async def test_preview_names_the_rows_that_the_servers_keys_would_refuse(cluster, twins, monkeypatch, seed):
    chance = chance_from(seed)
    monkeypatch.setattr(plan, "PIECE_STEPS", (5, 5000)[seed % 2])
    columns = "id INT PRIMARY KEY, name CHAR(3) UNIQUE, up INT, FOREIGN KEY (up) REFERENCES parent (id)"
    await twins.begin(
        *(f"CREATE TABLE {table} ({columns})" for table in ("parent", "child")),
        "INSERT INTO parent SELECT seq, CONCAT('n', seq), NULL FROM seq_0_to_15",
        "INSERT INTO child SELECT seq, CONCAT('n', seq), seq DIV 2 FROM seq_0_to_15",
    )
    gtid = await commit(cluster, *(_keyed_statement(chance) for _ in range(100)))
    pieces, *conflicts = await undo_all(cluster, gtid)
    assert conflicts == [0, 0]
    await twins.assert_equal()
    await undo_all(cluster, *pieces)
    await commit(cluster, *(_keyed_statement(chance) for _ in range(30)))
    _, foreseen, left = await undo_all(cluster, gtid)
    assert foreseen == left > 0
    orphans = [
        f"SELECT id FROM {each} WHERE up NOT IN (SELECT id FROM parent)" for each in ("parent", "child")
    ]
    assert await run(cluster, 1, orphans) == [(), ()]
    # Without a preview, the server itself refuses each row that was left.
    before = await twins.checksums()
    monkeypatch.setattr(plan, "PIECE_STEPS", 5000)
    monkeypatch.setattr("wolfscale.backup.undo.workplace.Workplace.preview", AsyncMock())
    await undo_all(cluster, gtid)
    assert await twins.checksums() == before


@pytest.mark.parametrize("seed", range(4))
async def test_inserted_parents_go_unless_a_cascade_would_take_a_later_row(cluster, twins, monkeypatch, seed):
    chance, action = chance_from(seed), ("CASCADE", "SET NULL")[seed % 2]
    monkeypatch.setattr(plan, "PIECE_STEPS", (5, 5000)[seed // 2])
    columns = f"id INT PRIMARY KEY, up INT, FOREIGN KEY (up) REFERENCES parent (id) ON DELETE {action}"
    await twins.begin(
        *(f"CREATE TABLE {table} ({columns})" for table in ("parent", "child")),
        "INSERT INTO parent VALUES (0, NULL)",
        "INSERT INTO child VALUES (0, 0)",
    )
    ups = {key: chance.randrange(key) for key in range(1, 40)}
    parents = {key: f"INSERT INTO parent VALUES ({key}, {up})" for key, up in ups.items()}
    mistake = []
    for key, parent in parents.items():
        mistake += [parent, f"INSERT INTO child VALUES ({key}, {chance.randint(0, key)})"]
        mistake += [f"UPDATE child SET up = {key} WHERE id = {chance.randrange(key)}"] * chance.randrange(2)
    gtid = await commit(cluster, *mistake)
    with_mistake = await twins.checksums()
    pieces, *conflicts = await undo_all(cluster, gtid)
    assert conflicts == [0, 0]
    await twins.assert_equal()
    await undo_all(cluster, *pieces)
    assert await twins.checksums() == with_mistake

    adopting, needed = chance.sample(sorted(ups), 3), set()
    for key in adopting:
        while key:
            needed.add(key)
            key = ups[key]
    twins.run_on_oracle(*(parents[key] for key in sorted(needed)))
    await twins.run(*(f"INSERT INTO child VALUES ({-key}, {key})" for key in adopting))
    if seed in (0, 3):  # the pieces themselves must find what arises after a preview
        monkeypatch.setattr("wolfscale.backup.undo.workplace.Workplace.preview", AsyncMock())
    assert (await undo_all(cluster, gtid))[2] == len(needed)
    await twins.assert_equal()
