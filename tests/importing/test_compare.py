"""The comparison finds each difference between the source and the cluster, and no others."""

from contextlib import asynccontextmanager

import msgspec
import pytest

from tests.importing.pair import running_pair
from wolfscale.importing.compare import MAX_DIFFERING, Outdated, compare_some
from wolfscale.importing.records import Comparison
from wolfscale.importing.source import begin_snapshot, release_locks_early
from wolfscale.replication.comparison import rows

pytestmark = pytest.mark.mariadb

KEYS = {
    "BIGINT": "seq",
    "DOUBLE": "seq / 7",
    "VARBINARY(16)": "UNHEX(MD5(seq))",
    "VARCHAR(20) CHARACTER SET latin1": "CONCAT(ELT(1 + seq % 3, 'ä', 'Z', '''\\\\'), seq)",
    "DATETIME(3)": "TIMESTAMP '2020-01-01 00:00:00.5' + INTERVAL seq HOUR",
    "UUID": "INSERT(INSERT(MD5(seq), 13, 1, '4'), 17, 1, '8')",
}


@pytest.fixture(scope="module")
def pair():
    with running_pair() as running:
        running.old.execute(f"GRANT BINLOG ADMIN ON *.* TO {running.source.user}")
        yield running


@pytest.fixture(autouse=True)
def short_chunks(monkeypatch):
    monkeypatch.setattr(rows, "MAX_CHUNK_ROWS", 400)


@asynccontextmanager
async def comparing(pair, *databases):
    """Yield a function that compares one chunk, in new snapshots unless it is told otherwise."""
    async with await pair.source.connect() as source, await pair.target.connect() as cluster:
        assert await release_locks_early(source)
        assert await release_locks_early(cluster)

        async def step(so_far, *, renew=True):
            for connection in (source, cluster) if renew else ():
                await connection.query("ROLLBACK")
                await begin_snapshot(connection)
            found = await compare_some(source, cluster, databases, so_far, seconds=0)
            return msgspec.json.decode(msgspec.json.encode(found), type=Comparison)

        yield step


async def to_the_end(step, so_far=None):
    steps = [await step(so_far or Comparison())]
    while steps[-1].ended_at is None:
        steps.append(await step(steps[-1]))
    return steps


def large(name):
    return (
        f"CREATE TABLE {name} (id INT PRIMARY KEY, v INT) SELECT seq AS id, 0 AS v FROM mysql.seq_1_to_1500"
    )


async def test_comparison_in_chunks_of_any_key_finds_one_changed_row(pair):
    pair.on_both("CREATE DATABASE keyed")
    for number, (kind, value) in enumerate(KEYS.items()):
        pair.on_both(
            f"CREATE TABLE keyed.t{number} (k {kind} PRIMARY KEY, n INT, v FLOAT)",
            f"INSERT INTO keyed.t{number} SELECT {value}, seq, 1 FROM mysql.seq_1_to_1100",
        )
    async with comparing(pair, "keyed") as step:
        steps = await to_the_end(step)
        assert steps[-1].differing == ()
        assert len(steps) == 3 * len(KEYS)
        assert [each.share for each in steps] == sorted(each.share for each in steps)
        pair.new.execute(*(f"UPDATE keyed.t{n} SET v = 1.0000001 WHERE n = 700" for n in range(len(KEYS))))
        found = (await to_the_end(step))[-1].differing
    assert found == tuple(f"`keyed`.`t{number}`: its rows differ" for number in range(len(KEYS)))


async def test_comparison_names_tables_and_columns_that_differ_and_skips_views_and_sequences(pair):
    pair.on_both(
        "CREATE DATABASE a",
        "CREATE DATABASE b",
        "CREATE SEQUENCE a.s",
        "CREATE TABLE a.same (v BLOB, w BIT(3)) SELECT x'ff00' AS v, 5 AS w",
        "CREATE TABLE a.collated (v VARCHAR(5))",
        "CREATE TABLE a.ordered (v INT, w INT)",
        "CREATE TABLE b.nulls (v VARCHAR(5)) SELECT NULL AS v",
    )
    pair.old.execute("CREATE VIEW a.v AS SELECT 1", "DO NEXTVAL(a.s)", "CREATE TABLE a.old (v INT)")
    pair.new.execute(
        "CREATE TABLE b.`new ``` (v INT)",
        "ALTER TABLE a.collated MODIFY v VARCHAR(5) COLLATE utf8mb4_bin",
        "ALTER TABLE a.ordered MODIFY w INT FIRST",
        "UPDATE b.nulls SET v = 'NULL'",
    )
    async with comparing(pair, "b", "missing", "a") as step:
        assert (await to_the_end(step))[-1].differing == (
            "`a`.`collated`: the names, order or collations of its columns differ",
            "`a`.`old`: only the source has it",
            "`a`.`ordered`: the names, order or collations of its columns differ",
            "`b`.`new ```: only the cluster has it",
            "`b`.`nulls`: its rows differ",
        )
        full = Comparison(differing=("x",) * MAX_DIFFERING)
        assert (await to_the_end(step, full))[-1].differing == full.differing


@pytest.mark.parametrize("change", ["ALTER TABLE t FORCE, ALGORITHM=COPY", "TRUNCATE t"])
async def test_comparison_blocks_no_ddl_and_is_outdated_by_it(pair, change):
    pair.on_both("CREATE OR REPLACE DATABASE live", large("live.t"))
    async with comparing(pair, "live") as step:
        begun = await step(Comparison())
        pair.on_both("USE live", "UPDATE t SET v = @@server_id")
        begun = await step(begun, renew=False)
        assert (begun.table, begun.differing) == (("live", "t"), ())
        pair.on_both("USE live", "SET lock_wait_timeout = 20", change)
        with pytest.raises(Outdated):
            await step(begun, renew=False)


async def test_comparison_of_a_table_whose_definition_has_changed_starts_again(pair):
    pair.on_both("CREATE DATABASE again", large("again.t"))
    async with comparing(pair, "again") as step:
        begun = await step(Comparison())
        pair.on_both("ALTER TABLE again.t CHANGE id k INT")
        pair.new.execute("UPDATE again.t SET v = 1 WHERE k = 1")
        assert (await to_the_end(step, begun))[-1].differing == ("`again`.`t`: its rows differ",)


async def test_session_without_binlog_admin_is_told_that_it_keeps_its_locks(pair):
    pair.old.execute("CREATE USER reader")
    async with await pair.old.connect(user="reader", tcp=True) as connection:
        assert not await release_locks_early(connection)
