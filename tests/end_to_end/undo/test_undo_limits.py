"""An undo refuses what it cannot do exactly, also if that arises while it runs."""

import pymysql
import pytest
import trio

from tests.end_to_end.undo.mistakes import commit, undo_all, undoing
from tests.support.cluster.commands import run
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.moving import replace_leader
from wolfscale.backup.undo import plan
from wolfscale.backup.undo.errors import Conflicts, Inexact
from wolfscale.backup.undo.inverse import take_steps
from wolfscale.backup.undo.workplace import Workplace
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost

pytestmark = pytest.mark.cluster

CHILD = "CREATE TABLE c (id INT PRIMARY KEY, CONSTRAINT up FOREIGN KEY (id) REFERENCES t (id) ON {} CASCADE)"
DELETE, ROWS = "DELETE FROM t WHERE id > 5", "SELECT * FROM t"
HASHED = "CREATE UNIQUE INDEX h USING HASH ON t (a)"


def widened(kind, count):
    return f"ALTER TABLE t {', '.join(f'ADD c{n} {kind} CHARSET latin1' for n in range(1, count + 1))}"


async def begin(cluster, *statements):
    table = "CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT) SELECT seq id, seq a, 50 b FROM seq_1_to_40"
    await run(cluster, 1, ["CREATE OR REPLACE DATABASE demo", "USE demo", table, *statements])


@pytest.mark.parametrize(
    ("before", "mistake", "after", "reason"),
    [
        (CHILD.format("DELETE"), DELETE, "DO 0", "cascade to demo.c"),
        (CHILD.format("UPDATE"), "UPDATE t SET id = -id", "DO 0", "cascade to demo.c"),
        (CHILD.format("DELETE"), DELETE, "ALTER TABLE c DROP FOREIGN KEY up", "later DDL"),
        (CHILD.format("DELETE"), DELETE, "DROP TABLE c", "later DDL"),
        ("DO 0", DELETE, "ALTER TABLE t MODIFY a INT AFTER b", "later DDL"),
        (CHILD.format("DELETE"), "REPLACE INTO t (id) VALUES (1)", "DO 0", "cascade to demo.c"),
        ("DO 0", DELETE, "TRUNCATE t", "later DDL"),
        ("DO 0", "UPDATE t SET a = 0", "ALTER IGNORE TABLE t ADD UNIQUE (b)", "later DDL"),
        ("DO 0", DELETE, "CREATE OR REPLACE TABLE t (id INT KEY, a INT, b INT) SELECT 1 id", "later DDL"),
        ("DO 0", DELETE, "CREATE OR REPLACE DATABASE demo", "no longer exists"),
        ("DO 0", "TRUNCATE t", "DO 0", "contains a statement"),
        ("DO 0", "CREATE TABLE c SELECT * FROM t", "DO 0", "contains a statement"),
        ("ALTER TABLE t DROP PRIMARY KEY", DELETE, "DO 0", "no primary key"),
        ("ALTER TABLE t ADD SYSTEM VERSIONING", DELETE, "DO 0", "system versioned"),
        ("ALTER TABLE t ENGINE=Aria", DELETE, "DO 0", "engine Aria"),
    ],
)
async def test_undo_that_would_not_be_exact_is_refused(cluster, before, mistake, after, reason):
    await begin(cluster, before)
    gtid = await commit(cluster, mistake)
    await run(cluster, 1, [after])
    async with undoing(cluster, gtid) as undo:
        with pytest.raises(Inexact, match=reason):
            await undo.preview()


async def test_both_parts_of_an_xa_transaction_are_refused(cluster):
    await begin(cluster)
    xa, last = "XA {} 'x'".format, "SELECT @@last_gtid"
    results = await run(cluster, 1, [xa("START"), DELETE, xa("END"), xa("PREPARE"), last, xa("COMMIT"), last])
    for ((gtid,),) in (results[4], results[6]):
        async with undoing(cluster, gtid) as undo:
            with pytest.raises(Inexact, match="XA transaction"):
                await undo.preview()


@pytest.mark.parametrize(
    ("before", "mistake", "after"),
    [
        (CHILD.format("UPDATE CASCADE ON DELETE"), "UPDATE t SET a = 0", "DO 0"),
        (CHILD.format("DELETE"), "INSERT INTO t SELECT -id, a, b FROM t", "DO 0"),
        ("ALTER TABLE t ADD g POINT DEFAULT (POINT(id, id)), ADD UNIQUE (g)", DELETE, "DO 0"),
        ("ALTER TABLE t ADD v VARCHAR(9000) DEFAULT (id), ADD UNIQUE (v(5), a)", DELETE, "DO 0"),
        ("DO 0", DELETE, "CREATE TABLE saved SELECT * FROM t"),
        (
            "CREATE TABLE aria ENGINE=Aria SELECT 7 id",
            "DELETE FROM t WHERE id IN (SELECT * FROM aria)",
            "DO 0",
        ),
        ("CREATE SEQUENCE s NOCACHE", "UPDATE t SET a = -NEXTVAL(s)", "DO 0"),
        ("DO 0", DELETE, "CREATE INDEX later ON t (a)"),
        ("DO 0", DELETE, "OPTIMIZE TABLE t"),
        ("CREATE INDEX old ON t (b)", DELETE, "ALTER TABLE t DROP KEY old, ADD UNIQUE (a, b), LOCK = NONE"),
        (widened("CHAR(1)", 1014), "UPDATE t SET c1 = 'x', c1014 = 'y'", "DO 0"),
        (widened("VARCHAR(3000)", 21), "REPLACE INTO t (id) VALUES (1), (99)", "DO 0"),
        ("ALTER TABLE t DROP PRIMARY KEY, ADD UNIQUE (id)", "UPDATE t SET a = 0", "DO 0"),
        ("ALTER TABLE t ADD v LONGTEXT DEFAULT (IF(id = 9, REPEAT('x', 17 << 20), ''))", DELETE, "DO 0"),
    ],
)
async def test_harmless_neighbour_of_a_refusal_is_undone(cluster, before, mistake, after):
    await begin(cluster, before)
    wanted = await run(cluster, 1, ["CHECKSUM TABLE t"])
    gtid = await commit(cluster, mistake)
    await run(cluster, 1, [after])
    async with undoing(cluster, gtid) as undo:
        await undo.run(leaves_conflicts=False)
    assert await run(cluster, 1, ["CHECKSUM TABLE t"]) == wanted


async def test_rows_with_ids_from_a_sequence_go_and_the_sequence_stays(cluster):
    await begin(
        cluster, "CREATE SEQUENCE s START 99 NOCACHE", "ALTER TABLE t ALTER id SET DEFAULT NEXTVAL(s)"
    )
    wanted = await run(cluster, 1, [ROWS])
    _, ((gtid,),) = await run(cluster, 1, ["INSERT INTO t (a) VALUES (1), (2)", "SELECT @@last_gtid"])
    await undo_all(cluster, gtid)
    assert await run(cluster, 1, [ROWS, "SELECT NEXTVAL(s)"]) == [*wanted, ((101,),)]


async def assert_sound(cluster, rows):
    """Compare each member's rows, since CHECKSUM TABLE varies on a table with a key on a hash."""
    await cluster.wait_level()
    for number in cluster.numbers:
        found = await cluster.query(number, "SELECT * FROM demo.t ORDER BY id")
        assert [tuple(map(int, row)) for row in found] == sorted(rows)
        assert [row[3] for row in await cluster.query(number, "CHECK TABLE demo.t EXTENDED")] == ["OK"]


@pytest.mark.parametrize(("before", "after"), [("DO 0", HASHED), (HASHED, "DROP INDEX h ON t")])
async def test_rows_go_back_after_a_unique_key_on_a_hash_has_come_or_gone(cluster, before, after):
    await begin(cluster, before)
    [wanted] = await run(cluster, 1, [ROWS])
    gtid = await commit(cluster, DELETE, "UPDATE t SET a = -a")
    await run(cluster, 1, [after])
    await undo_all(cluster, gtid)
    await run(cluster, 1, ["INSERT IGNORE INTO t VALUES (98, 1, 0), (99, 9, 0)"] * (after == HASHED))
    await assert_sound(cluster, wanted)


@pytest.mark.parametrize(
    ("later", "left"),
    [
        (["UPDATE t SET a = 0", "ALTER TABLE t ADD x INT AFTER a", "INSERT INTO t (id) VALUES (99)"], 0),
        (["DELETE FROM t WHERE id = 1", "INSERT INTO t (id) VALUES (1)", "ALTER TABLE t ADD x INT"], 1),
        (["SET foreign_key_checks = 0", "TRUNCATE t", "INSERT INTO t (id) VALUES (1), (2)"], 2),
        (
            ["DELETE FROM t WHERE id = 1", "INSERT INTO t (id) VALUES (1)", "ALTER TABLE t ADD x DATE FIRST"],
            2,
        ),
    ],
)
async def test_child_returns_only_to_a_parent_that_the_log_shows_to_be_its_own(cluster, later, left):
    await begin(cluster, CHILD.format("DELETE"), "INSERT INTO c VALUES (1), (2)")
    gtid = await commit(cluster, "DELETE FROM c")
    await run(cluster, 1, later)
    assert (await undo_all(cluster, gtid))[1:] == (left, left)
    assert await run(cluster, 1, ["SELECT COUNT(*) FROM c"]) == [((2 - left,),)]
    assert (await undo_all(cluster, gtid, is_corrected=True))[1:] == (0, 0)


@pytest.mark.parametrize(
    ("mistake", "meanwhile", "left"),
    [
        (["UPDATE t SET a = 0"], ["UPDATE t SET a = 1 WHERE id = 1", "UPDATE t SET a = 0 WHERE id = 1"], 1),
        (["DELETE FROM c"], ["DELETE FROM t WHERE id = 1", "INSERT INTO t (id) VALUES (1)"], 1),
        (["DELETE FROM c", "DELETE FROM t"], ["INSERT INTO t (id) VALUES (1)"], 2),
        (
            ["SET foreign_key_checks = 0", "DELETE FROM t", "DELETE FROM c"],
            ["INSERT INTO t (id) VALUES (1)"],
            2,
        ),
    ],
)
async def test_change_just_before_the_locks_is_found_in_the_log(
    cluster, monkeypatch, mistake, meanwhile, left
):
    async def outrun(*arguments):
        monkeypatch.setattr(Workplace, "write", write)
        await run(cluster, 1, meanwhile)
        wanted.extend(await run(cluster, 1, first_rows))
        return await write(*arguments)

    write, wanted, first_rows = Workplace.write, [], [f"SELECT * FROM {each} WHERE id = 1" for each in "tc"]
    await begin(cluster, CHILD.format("UPDATE"), "INSERT INTO c SELECT id FROM t")
    gtid = await commit(cluster, *mistake)
    monkeypatch.setattr(plan, "PIECE_STEPS", 45)
    monkeypatch.setattr(Workplace, "write", outrun)
    assert (await undo_all(cluster, gtid))[1:] == (0, left)
    assert await run(cluster, 1, first_rows) == wanted


async def test_later_change_that_is_undone_is_no_conflict(cluster):
    await begin(cluster, "CREATE TABLE other (id INT PRIMARY KEY)")
    wanted = await run(cluster, 1, [ROWS])
    first = await commit(cluster, "UPDATE t SET a = -1")
    second = await commit(cluster, "INSERT INTO other VALUES (1), (2)", "UPDATE t SET a = -2")
    await undo_all(cluster, second)
    assert (await undo_all(cluster, first))[1:] == (0, 0)
    assert await run(cluster, 1, [ROWS]) == wanted


@pytest.mark.parametrize(
    ("definition", "mistakes", "later"),
    [
        ("CHECK (a < b)", ["UPDATE t SET a = 0"], "UPDATE t SET b = 1"),
        ("product INT AS (a * b) STORED", ["UPDATE t SET a = 0"], "UPDATE t SET b = 1"),
        ("UNIQUE (a) USING HASH", ["UPDATE t SET a = -a"], "INSERT INTO t SELECT -id, -a, b FROM t"),
        (
            "UNIQUE (a) USING HASH",
            ["DELETE FROM t"],
            "INSERT INTO t SELECT 99 + seq, seq, 0 FROM seq_1_to_40",
        ),
        ("KEY (a)", ["UPDATE t SET a = -1", "UPDATE t SET a = -2"], "UPDATE t SET a = -1"),
        ("KEY (a)", ["DELETE FROM t", "INSERT INTO t (id) SELECT seq FROM seq_1_to_40"], "DELETE FROM t"),
    ],
)
async def test_rows_that_cannot_go_back_stay_as_they_are(cluster, monkeypatch, definition, mistakes, later):
    monkeypatch.setattr(plan, "PIECE_STEPS", 30)
    await begin(cluster, f"ALTER TABLE t ADD {definition}")
    gtid = await commit(cluster, *mistakes)
    _, wanted = await run(cluster, 1, [later, ROWS])
    pieces, _, left = await undo_all(cluster, gtid)
    assert (pieces, left, await run(cluster, 1, [ROWS])) == (
        [],
        40 * (1 + ("INSERT" in mistakes[-1])),
        [wanted],
    )


async def test_change_between_two_mistakes_is_not_overwritten(cluster):
    await begin(cluster)
    first, _, second = [await commit(cluster, f"UPDATE t SET a = {value}") for value in (-1, -2, -3)]
    assert await undo_all(cluster, first, second) == ([], 40, 40)


@pytest.mark.parametrize(
    ("meanwhile", "error"),
    [
        ("UPDATE t SET a = 0", Conflicts),
        ("CREATE TABLE c (id INT KEY, FOREIGN KEY (id) REFERENCES t (id)) SELECT -1 id", Conflicts),
        ("ALTER TABLE t MODIFY a INT AFTER b", Inexact),
        (CHILD.format("DELETE") + " SELECT -1 id", Conflicts),
    ],
)
async def test_change_between_two_pieces_stops_the_undo(cluster, monkeypatch, meanwhile, error):
    def interfere(line):
        if line.startswith("undone 30 of"):
            with cluster.clients.connect(1) as client:
                client.query(meanwhile)

    monkeypatch.setattr(plan, "PIECE_STEPS", 30)
    await begin(cluster)
    gtid = await commit(cluster, "INSERT INTO t SELECT -id, a, b FROM t")
    async with undoing(cluster, gtid, progress=interfere) as undo:
        with pytest.raises(error):
            await undo.run(leaves_conflicts=False)
    assert await run(cluster, 1, ["SELECT COUNT(*) FROM t WHERE id < 0"]) == [((10,),)]


@pytest.mark.parametrize(
    "meanwhile",
    [
        ["INSERT INTO c VALUES (-1)"],
        ["RENAME TABLE c TO d", "CREATE TABLE c LIKE d", "INSERT INTO d VALUES (-1)"],
    ],
)
async def test_child_that_comes_after_the_preview_is_not_cascaded_away(cluster, meanwhile):
    await begin(cluster, CHILD.format("DELETE"))
    gtid = await commit(cluster, "INSERT INTO t SELECT -id, a, b FROM t")
    async with undoing(cluster, gtid) as undo:
        await undo.preview()
        await run(cluster, 1, meanwhile)
        await undo.run(leaves_conflicts=True)
        assert undo.conflicts == 1
    assert await run(cluster, 1, ["SELECT id FROM t WHERE id < 0"]) == [((-1,),)]


async def test_no_child_gets_between_the_count_of_children_and_the_deletion(cluster, monkeypatch):
    async def beside_a_client(*arguments, **options):
        with pytest.raises(pymysql.OperationalError, match="Lock wait timeout"):
            client.query("SET STATEMENT innodb_lock_wait_timeout = 1 FOR INSERT INTO c VALUES (-1)")
        return await take_steps(*arguments, **options)

    # The child's insert locks only the parent's index on `a`, which the lock on the row does not cover.
    await begin(cluster, "ALTER TABLE t ADD UNIQUE (a)", CHILD.format("DELETE").replace("t (id)", "t (a)"))
    gtid = await commit(cluster, "INSERT INTO t SELECT -id, -a, b FROM t")
    monkeypatch.setattr("wolfscale.backup.undo.workplace.take_steps", beside_a_client)
    with cluster.clients.connect(1) as client:
        await undo_all(cluster, gtid)
    assert await run(cluster, 1, ["SELECT COUNT(*) FROM t"]) == [((40,),)]


async def test_duplicate_in_a_key_on_a_prefix_is_foreseen(cluster):
    await begin(cluster, "ALTER TABLE t ADD mail TEXT DEFAULT (CONCAT(id, '@x')), ADD UNIQUE (b, mail(191))")
    gtid = await commit(cluster, DELETE)
    await run(cluster, 1, ["INSERT INTO t VALUES (99, 0, 50, '7@X')"])
    assert (await undo_all(cluster, gtid))[1:] == (1, 1)


async def test_each_piece_counts_once_through_lost_responses_a_failover_and_a_second_undo(
    cluster, monkeypatch
):
    query, commits = Connection.query, []

    async def disturbed(session, sql):
        if sql == "COMMIT":
            commits.append(sql)
            if len(commits) == 4:
                await replace_leader(cluster)
        result = await query(session, sql)
        if sql == "COMMIT" and len(commits) in (2, 6):
            raise ConnectionLost("the response is lost")
        return result

    async def run_undo():
        async with undoing(cluster, gtid) as undo:
            await undo.run(leaves_conflicts=False)
            assert len(undo.pieces) == 8

    await begin(cluster)
    wanted = await run(cluster, 1, [ROWS])
    gtid = await commit(cluster, "UPDATE t SET a = -a", "DELETE FROM t")
    monkeypatch.setattr(plan, "PIECE_STEPS", 10)
    monkeypatch.setattr(Connection, "query", disturbed)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_undo)
        nursery.start_soon(run_undo)
    await assert_identical(cluster)
    assert await run(cluster, 1, [ROWS]) == wanted


async def test_piece_that_ends_before_its_commit_is_not_logged_and_is_repeated(cluster, monkeypatch):
    query, commits = Connection.query, []

    async def disturbed(session, sql):
        if sql == "COMMIT":
            commits.append(sql)
            if len(commits) == 1:
                raise ConnectionLost("the command is killed")
        return await query(session, sql)

    await begin(cluster)
    wanted = await run(cluster, 1, [ROWS])
    gtid = await commit(cluster, "UPDATE t SET a = -a")
    leader = await cluster.wait_writable()
    [(file, position, *_)] = await cluster.query(leader, "SHOW MASTER STATUS")
    monkeypatch.setattr(Connection, "query", disturbed)
    await undo_all(cluster, gtid)
    assert await run(cluster, 1, [ROWS]) == wanted
    events = await cluster.query(leader, f"SHOW BINLOG EVENTS IN '{file}' FROM {position}")
    assert [event for event in events if event[-1] == "ROLLBACK"] == []


async def test_record_that_is_logged_but_rolled_back_counts_for_nothing(cluster):
    await begin(cluster)
    gtid = await commit(cluster, DELETE)
    await undo_all(cluster, gtid)
    forget = ["BEGIN", "DELETE FROM wolfscale.undone", "CREATE TEMPORARY TABLE demo.x (i INT)", "ROLLBACK"]
    await cluster.on_writable(forget)
    async with undoing(cluster, gtid) as undo:
        assert await undo.preview() == []


async def test_rows_that_the_server_refuses_are_found_beside_a_trigger_on_an_aria_table(cluster):
    audit = "CREATE TRIGGER audit AFTER INSERT ON t FOR EACH ROW INSERT INTO journal VALUES (1)"
    await begin(cluster, HASHED, "CREATE TABLE journal (id INT) ENGINE=Aria", audit)
    gtid = await commit(cluster, DELETE)
    await run(cluster, 1, ["INSERT INTO t VALUES (98, 7, 0), (99, 30, 0)"])
    assert (await undo_all(cluster, gtid))[1:] == (0, 2)
    restored = [(key, key, 50) for key in range(1, 41) if key not in (7, 30)]
    await assert_sound(cluster, [*restored, (98, 7, 0), (99, 30, 0)])
