"""Whatever DDL meets a backup, the copy equals its server unless a loss has been foreseen."""

import shutil
from contextlib import suppress
from itertools import product

import pytest
import trio

from tests.support.replication.clones import clone
from tests.support.seeds import chance_from
from tests.support.single_server import fresh_node, scratch_node
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.recovery import backup_programs
from wolfscale.replication.recovery import clone as clone_module
from wolfscale.replication.recovery.backup_ddl import DdlLog

pytestmark = pytest.mark.mariadb

TABLES = ("t", "u", "`v w`")
ENGINES = ("InnoDB", "Aria", "Aria TRANSACTIONAL=0", "MyISAM")
CHANGES = (
    "DROP TABLE {one}",
    "CREATE OR REPLACE TABLE {one} (a INT) ENGINE={engine} SELECT {value} AS a",
    "CREATE TABLE {one} (a INT) ENGINE={engine} SELECT {value} AS a",
    "CREATE VIEW {one} AS SELECT {value} AS a",
    "RENAME TABLE {one} TO {other}",
    "RENAME TABLE {one} TO {db}.old, {other} TO {one}, {db}.old TO {other}",
    "ALTER TABLE {one} ENGINE={engine}",
    "ALTER TABLE {one} RENAME {other}, FORCE",
    "INSERT INTO {one} VALUES ({value})",
    "INSERT INTO {one} SELECT seq FROM {db}.seq_1_to_{value}",
    "TRUNCATE {one}",
)
HARMLESS = {
    "swapped": ["CREATE OR REPLACE TABLE swapped.t SELECT 1 AS a", "RENAME TABLE swapped.t TO swapped.u"],
    "scratch": ["CREATE TABLE scratch.t (a INT) ENGINE=MyISAM", "DROP TABLE scratch.t"] * 2,
    "converted": ["CREATE TABLE converted.t (a INT) ENGINE=MyISAM", "ALTER TABLE converted.t ENGINE=InnoDB"],
    "gone": ["CREATE OR REPLACE DATABASE gone", "DROP DATABASE gone"],
}
STAGES = ("started", "opening_table", "locking")
ARIA_TABLES = {
    "keyless": "(a INT) ENGINE=Aria",
    "indexed": "(a INT, KEY (a)) ENGINE=Aria",
    "encoded": "(a INT, KEY (a)) ENGINE=Aria",
    "unsafe": "(a INT, KEY (a)) ENGINE=Aria TRANSACTIONAL=0",
    "parts": "(a INT, KEY (a)) ENGINE=Aria PARTITION BY HASH (a) PARTITIONS 2",
}
ROW, BULK = "INSERT INTO {} VALUES (7)", "INSERT INTO {} SELECT seq FROM mysql.seq_1_to_500"
REFILLS = {
    "emptied": ([], ["TRUNCATE {}"]),
    "row": ([], [ROW, "TRUNCATE {}", ROW]),
    "bulk": (["TRUNCATE {}"], [BULK]),
    "twice": ([], ["TRUNCATE {}", BULK, ROW] * 2),
}
"""These statements run on an Aria table before the backup, and during it."""


def statement(chance, database, pattern):
    one, other = (f"{database}.{table}" for table in chance.sample(TABLES, 2))
    return pattern.format(
        db=database, one=one, other=other, engine=chance.choice(ENGINES), value=chance.randrange(1000)
    )


def history(chance, database):
    """Return the statements before the backup, and those during it."""
    before = [statement(chance, database, CHANGES[1]) for _ in range(3)]
    during = [statement(chance, database, chance.choice(CHANGES)) for _ in range(chance.randint(1, 5))]
    if chance.random() < 0.1:
        during.insert(0, f"CREATE OR REPLACE DATABASE {database}")
    return before, during


async def rows_of(node, database):
    found = {}
    for table in TABLES:
        try:
            found[table] = (await node.database.query(f"SELECT a FROM {database}.{table} ORDER BY a")).rows
        except ServerError as error:
            found[table] = error.args[0]
    return found


@pytest.mark.parametrize(("seed", "databases"), [(0, 120), (1, 120), (0, 0)])
async def test_every_loss_of_a_copy_during_generated_ddl_is_foreseen(seed, databases, monkeypatch):
    chance = chance_from(seed)
    histories = {name: history(chance, name) for name in (f"d{number}" for number in range(databases))}
    # A database that is gone again ends mariadb-backup's pass over ddl.log, so one case has no other DDL.
    histories |= {name: ([], during) for name, during in HARMLESS.items() if databases}
    scripts = [during for _, during in histories.values()]
    due = {stage: scripts[number :: len(STAGES)] for number, stage in enumerate(STAGES)}
    due["blocking_commits"] = []
    for stage, (kind, options), (way, statements) in product(due, ARIA_TABLES.items(), REFILLS.items()):
        if stage == "blocking_commits" and (way != "bulk" or kind == "unsafe"):
            continue  # BLOCK_DDL holds these back
        name = f"{stage}_{kind}_{way}"
        table = f"{name}.{'`v w`' if kind == 'encoded' else 't'}"
        made = f"CREATE TABLE {table} {options} SELECT 1 AS a"
        before, during = ([sql.format(table) for sql in part] for part in statements)
        histories[name] = [made, *before], during
        due[stage].append(during)
    token, foreseen = trio.lowlevel.current_trio_token(), set()

    async def run(scripts):
        async with await primary.client() as client:
            await client.query("SET lock_wait_timeout = 0")
            for script in scripts:
                for sql in script:
                    with suppress(ServerError):  # the table exists, does not, or is locked
                        await client.query(sql)

    def after_ddl(stage):
        method = getattr(backup_programs._Stages, stage)

        def reached(stages):
            if stage in due:
                trio.from_thread.run(run, due.pop(stage), trio_token=token)
            method(stages)

        return reached

    async def prepare_the_rest(program, target):
        """Leave out what has been refused, on which the recovery of Aria may fail as a whole."""
        for name in foreseen:
            shutil.rmtree(target / name)
        await backup_programs.prepare_copy(program, target)

    monkeypatch.setattr(clone_module, "prepare_copy", prepare_the_rest)
    for stage in tuple(due):
        monkeypatch.setattr(backup_programs._Stages, stage, after_ddl(stage))
    monkeypatch.setattr(DdlLog, "check", lambda log: foreseen.update(n.split(".")[0] for n in log.losses))
    async with fresh_node() as donor, scratch_node(donor.log) as recipient:
        await donor.boot()
        async with donor.primary(5) as primary:
            await run([f"CREATE DATABASE {name}", *before] for name, (before, _) in histories.items())
            await clone(donor, recipient, lambda: 5)
            await recipient.boot()
            lost = {
                name for name in histories if await rows_of(recipient, name) != await rows_of(donor, name)
            }
            for name in histories.keys() - foreseen:
                if name.startswith(STAGES):
                    table = "`v w`" if "encoded" in name else "t"
                    checked = await recipient.database.query(f"CHECK TABLE {name}.{table} EXTENDED")
                    assert checked.rows[-1][3] == "OK", checked.rows
    assert len(foreseen) < 0.75 * len(histories)
    assert {name: histories[name] for name in lost - foreseen} == {}
    assert not foreseen & set(HARMLESS)
    assert not [name for name in foreseen if name.startswith(("started", "opening_table"))]
