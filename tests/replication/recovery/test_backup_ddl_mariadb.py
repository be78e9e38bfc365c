"""Whatever DDL meets a backup, the copy equals its server unless a loss has been foreseen."""

import shutil
from contextlib import suppress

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


@pytest.mark.parametrize("seed", range(2))
async def test_every_loss_of_a_copy_during_generated_ddl_is_foreseen(seed, monkeypatch):
    chance = chance_from(seed)
    histories = {name: history(chance, name) for name in (f"d{number}" for number in range(120))}
    histories |= {name: ([], during) for name, during in HARMLESS.items()}
    made = "CREATE TABLE {0}.t (a INT) ENGINE=Aria SELECT 1 AS a"
    histories |= {name: ([made.format(name)], [f"TRUNCATE {name}.t"]) for name in ("early", "late")}
    bulk = "INSERT INTO {0}.t SELECT seq FROM {0}.seq_1_to_500"
    for name in ("early_bulk", "late_bulk"):
        histories[name] = [made.format(name), f"TRUNCATE {name}.t"], [bulk.format(name)]
    scripts = [during for _, during in histories.values()]
    due = {"started": scripts[::2], "locking": scripts[1::2]}
    token, foreseen = trio.lowlevel.current_trio_token(), set()

    async def run(scripts):
        async with await primary.client() as client:
            for script in scripts:
                for sql in script:
                    with suppress(ServerError):  # the table exists, or does not
                        await client.query(sql)

    def after_ddl(stage):
        method = getattr(backup_programs._Stages, stage)

        def reached(stages):
            trio.from_thread.run(run, due.pop(stage, []), trio_token=token)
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
    assert len(foreseen) < 0.75 * len(histories)
    assert {name: histories[name] for name in lost - foreseen} == {}
    assert not foreseen & set(HARMLESS)
