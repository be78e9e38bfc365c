"""Later cascades, long DDL and many changes of one key neither mislead an undo nor hold it up."""

import pytest

from tests.end_to_end.undo.mistakes import commit, undo, undo_all, undoing
from tests.support.cluster.commands import run
from wolfscale.backup.undo import plan
from wolfscale.backup.undo.errors import Inexact
from wolfscale.backup.undo.inverse import take_steps
from wolfscale.cli.common.exits import Exit

pytestmark = pytest.mark.cluster

NEW = ("SET STATEMENT foreign_key_checks = 0 FOR CREATE OR REPLACE DATABASE demo", "USE demo")
PRICES = (
    *NEW,
    "CREATE TABLE plans (code VARCHAR(20) PRIMARY KEY, note INT)",
    "CREATE TABLE offers (plan VARCHAR(20) PRIMARY KEY, CONSTRAINT up FOREIGN KEY (plan) "
    "REFERENCES plans (code) ON UPDATE CASCADE ON DELETE CASCADE)",
    "CREATE TABLE prices (plan VARCHAR(20) REFERENCES offers (plan) ON UPDATE CASCADE ON DELETE CASCADE, "
    "country CHAR(2), cents INT, PRIMARY KEY (country, plan))",
    "INSERT INTO plans (code) VALUES ('basic'), ('pro'), ('next')",
    "INSERT INTO offers SELECT code FROM plans",
    "INSERT INTO prices VALUES ('basic', 'DE', 100), ('pro', 'DE', 900), ('next', 'DE', 1900)",
)
SWAP = (
    "UPDATE plans SET code = 'old' WHERE code = 'pro'",
    "UPDATE plans SET code = 'pro' WHERE code = 'next'",
)
UPDATE, DELETE = "UPDATE prices SET cents = 0", "DELETE FROM prices"
DROP = "ALTER TABLE offers DROP FOREIGN KEY up"
UNDONE = {"basic": 100, "pro": 900, "next": 1900}


async def prices(cluster):
    return dict(*await run(cluster, 1, ["SELECT plan, cents FROM prices"]))


@pytest.mark.parametrize(
    ("mistake", "later", "wanted", "left"),
    [
        (UPDATE, SWAP, {"basic": 100, "old": 0, "pro": 0}, 2),
        (DELETE, SWAP, {"basic": 100}, 2),
        (UPDATE, ["UPDATE plans SET note = 1", "ALTER TABLE plans ADD x INT"], UNDONE, 0),
        (DELETE, [DROP], UNDONE, 0),
        (UPDATE, [*SWAP, DROP], {"basic": 0, "old": 0, "pro": 0}, 3),
        (DELETE, [*SWAP, DROP], {}, 3),
        (DELETE, [*SWAP, "RENAME TABLE plans TO tariffs"], {}, 3),
        (DELETE, [*SWAP, "ALTER TABLE plans ADD x INT FIRST"], {}, 3),
        (DELETE, [*SWAP, "SET foreign_key_checks = 0", "DROP TABLE plans"], {}, 3),
    ],
)
async def test_rows_whose_key_a_cascade_may_have_moved_are_left(cluster, mistake, later, wanted, left):
    await run(cluster, 1, PRICES)
    gtid = await commit(cluster, mistake)
    await run(cluster, 1, later)
    assert ((await undo_all(cluster, gtid))[1:], await prices(cluster)) == ((left, left), wanted)


async def test_cascade_after_the_preview_is_found_in_the_log(cluster):
    await run(cluster, 1, PRICES)
    async with undoing(cluster, await commit(cluster, UPDATE)) as begun:
        await begun.preview()
        await run(cluster, 1, SWAP)
        await begun.run(leaves_conflicts=True)
    assert await prices(cluster) == {"basic": 100, "old": 0, "pro": 0}


async def test_cascade_just_before_the_writes_is_found_in_the_log(cluster, monkeypatch):
    async def outrun(*arguments, **options):
        monkeypatch.undo()
        await run(cluster, 1, SWAP)
        return await take_steps(*arguments, **options)

    await run(cluster, 1, PRICES)
    gtid = await commit(cluster, "DELETE FROM prices WHERE plan = 'pro'")
    await commit(cluster, "DELETE FROM prices WHERE plan = 'next'")
    monkeypatch.setattr("wolfscale.backup.undo.workplace.take_steps", outrun)
    assert ((await undo_all(cluster, gtid))[1:], await prices(cluster)) == ((0, 1), {"basic": 100})


async def test_row_that_another_undo_has_restored_under_a_freed_key_is_not_overwritten(cluster):
    await run(
        cluster,
        1,
        [
            *NEW,
            "CREATE TABLE p (id INT PRIMARY KEY) SELECT seq id FROM seq_1_to_2",
            "CREATE TABLE c (id INT PRIMARY KEY, up INT REFERENCES p (id) ON DELETE CASCADE, v INT)",
            "INSERT INTO c VALUES (1, 1, 0)",
        ],
    )
    first = await commit(cluster, "DELETE FROM c")
    await commit(cluster, "INSERT INTO c VALUES (1, 2, 7)")
    second = await commit(cluster, "UPDATE c SET v = 0")
    await commit(cluster, "DELETE FROM p WHERE id = 2")
    assert [(await undo_all(cluster, gtid))[2] for gtid in (first, second)] == [0, 1]
    assert await run(cluster, 1, ["SELECT * FROM c"]) == [((1, 1, 0),)]


async def test_update_that_has_cascaded_from_a_generated_column_is_refused(cluster):
    await run(
        cluster,
        1,
        [
            *NEW,
            "CREATE TABLE p (id INT PRIMARY KEY, a INT, g INT AS (a + 1) STORED UNIQUE)",
            "CREATE TABLE c (id INT PRIMARY KEY, g INT REFERENCES p (g) ON UPDATE CASCADE)",
            "INSERT INTO p (id, a) VALUES (1, 1)",
        ],
    )
    async with undoing(cluster, await commit(cluster, "UPDATE p SET a = 2")) as begun:
        with pytest.raises(Inexact, match=r"cascade to demo\.c"):
            await begun.preview()


async def test_long_ddl_refuses_an_undo_only_if_it_names_its_tables(cluster):
    columns = [f"c{n} INT COMMENT '{'x' * 80}'" for n in range(400)]
    padding, absent = f"/* {'x' * 70000} */", ", ".join(f"absent_{n}" for n in range(2000))
    await run(cluster, 1, PRICES)
    gtid = await commit(cluster, UPDATE)
    unrelated = [
        f"CREATE TABLE survey (id INT PRIMARY KEY, {', '.join(columns)})",
        f"ALTER TABLE survey {padding} ADD x INT",
        f"ALTER TABLE plans {padding} ADD x INT",
        f"ALTER TABLE prices {padding} ADD KEY (cents)",
        f"DROP TABLE IF EXISTS {absent}",
    ]
    *_, ((last,),) = await run(cluster, 1, [*unrelated, "SELECT @@last_gtid"])
    code, said = await undo(cluster, f"{gtid}..{last}", "--table", "prices", "--yes")
    assert (code, said.splitlines()[-1]) == (Exit.OK, "Undone, except for 1 DDL statement"), said
    assert await prices(cluster) == UNDONE
    gtid = await commit(cluster, UPDATE)
    await run(cluster, 1, [f"RENAME TABLE survey TO s {padding}, prices TO p, p TO prices"])
    async with undoing(cluster, gtid) as begun:
        with pytest.raises(Inexact, match="later DDL"):
            await begun.preview()


async def test_refusals_and_searches_print_no_password(cluster):
    # Past the proxy, the first of these is logged with its password, as an older release has logged it.
    statements = (
        "CREATE OR REPLACE USER u IDENTIFIED BY 'hunter2'",
        "CREATE OR REPLACE TABLE demo.far (id INT) CONNECTION 'mysql://u:hunter2@far/d/t'",
        "INSERT INTO demo.far VALUES (LENGTH(PASSWORD('hunter2')))",
    )
    said = ""
    for statement in statements:
        _, ((gtid,),) = await cluster.on_writable([statement, "SELECT @@last_gtid"])
        await cluster.wait_level()
        said += (await undo(cluster, gtid))[1]
    said += (await undo(cluster, "find", "--table", "far"))[1]
    assert ("hunter2" in said, "USER u IDENTIFIED" in said, "TABLE demo.far" in said) == (
        False,
        True,
        True,
    ), said


@pytest.mark.parametrize(
    ("settings", "later", "left"),
    [
        ("DO 0", "DO 0", 0),
        ("SET foreign_key_checks = 0", "DO 0", 0),
        ("DO 0", "INSERT INTO job VALUES (2, 'nightly', 1)", 1),
    ],
)
async def test_work_grows_no_faster_than_the_changes_of_one_key(cluster, monkeypatch, settings, later, left):
    async def work(times):
        """Return the rows that the leader reads for an undo, and the instructions of SQLite."""
        await run(
            cluster,
            1,
            [
                *NEW,
                "CREATE TABLE job (id INT PRIMARY KEY, name CHAR(9) UNIQUE, up INT)",
                "CREATE TABLE run (id INT PRIMARY KEY REFERENCES job (id) ON DELETE RESTRICT)",
                "CREATE TABLE log (id INT PRIMARY KEY, name CHAR(9) UNIQUE)",
            ],
        )
        once = (
            "INSERT INTO job VALUES (1, 'nightly', i); INSERT INTO run VALUES (1); DELETE FROM run; "
            "DELETE FROM job; INSERT INTO log VALUES (i, 'nightly'); UPDATE log SET name = NULL WHERE id = i;"
        )
        await run(cluster, 1, [f"CREATE PROCEDURE p() FOR i IN 1..{times} DO {once} END FOR"])
        gtid = await commit(cluster, settings, "CALL p()")
        await run(cluster, 1, [later])
        instructions = []
        async with undoing(cluster, gtid) as begun:
            begun._spool.set_progress_handler(lambda: instructions.append(0), 100)
            await begun.run(leaves_conflicts=True)
            assert begun.conflicts == left * 2 * times
            reads = await begun._session.query("SHOW SESSION STATUS LIKE 'Handler_read%'")
        return sum(int(count) for _, count in reads.rows), len(instructions)

    monkeypatch.setattr(plan, "PIECE_STEPS", 50)
    few, many = await work(100), await work(400)
    assert all(more < 4.4 * less for less, more in zip(few, many, strict=True)), (few, many)
