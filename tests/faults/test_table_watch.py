"""A node publishes from its log which tables change, to workers and to standalone proxies alike."""

import random
from contextlib import asynccontextmanager, suppress

import msgspec
import pytest
import trio

from tests.faults.fault_rig import running_rig
from tests.support.held_alters import is_switched
from tests.support.replication.groups import client_groups
from tests.support.replication.memory_log import MemoryLog
from tests.support.seeds import CHAOS
from tests.support.waiting import until
from wolfscale.cluster.proxy_calls.split import table_sources, table_watch
from wolfscale.cluster.proxy_calls.split.table_watch import TableWatch
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.cluster.node_calls import NodeCalls
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.cluster.table_changes import TableChanges
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import ControlLost
from wolfscale.replication.log import recent_changes, recent_tables
from wolfscale.replication.log.recent_changes import RecentStatements
from wolfscale.replication.log.recent_tables import RecentTables

pytestmark = pytest.mark.faults

SCHEMA = (
    "CREATE DATABASE app",
    "CREATE TABLE app.top (id INT PRIMARY KEY)",
    "CREATE TABLE app.mid (id INT PRIMARY KEY REFERENCES top (id) ON DELETE CASCADE)",
    "CREATE TABLE app.low (id INT REFERENCES mid (id) ON DELETE SET NULL)",
    "CREATE TABLE app.strict (id INT REFERENCES top (id))",
    "CREATE TABLE app.Tree (id INT PRIMARY KEY, up INT REFERENCES Tree (id) ON DELETE CASCADE)",
    "CREATE TRIGGER app.t AFTER INSERT ON app.strict FOR EACH ROW INSERT INTO Tree VALUES (1, NULL)",
    "CREATE TABLE app.aria (id INT) ENGINE=Aria",
    "CREATE VIEW app.viewed AS SELECT 1",
)
INNODB = {"top", "mid", "low", "strict", "Tree"}
TABLES = tuple(TableName("app", name) for name in (*INNODB, "aria", "viewed", "missing"))


@asynccontextmanager
async def watching(monkeypatch):
    monkeypatch.setattr(table_watch, "LOG_SECONDS", 60)
    monkeypatch.setattr(table_watch, "SERVER_SECONDS", 60)
    monkeypatch.setattr(table_sources, "LOOKUP_SECONDS", 60)
    monkeypatch.setattr(table_watch, "SCAN_SECONDS", 60)
    async with running_rig(2) as rig, trio.open_nursery() as nursery:
        member, numbers, views = rig.members[2], SharedNumbers(), Views()

        async def ask(name, **arguments):
            try:
                response = await (watch.changes if name == "table_changes" else watch.sources)(**arguments)
            except WolfScaleError as error:
                raise ControlLost(str(error)) from error
            return msgspec.to_builtins(response)

        watch = TableWatch(member.log, member.log, lambda: False, member.database.query, views, numbers)
        nursery.start_soon(watch.definitions.run)
        proxies = TableChanges(NodeCalls(ask), numbers), TableChanges(NodeCalls(ask))
        yield rig, member, views, proxies
        nursery.cancel_scope.cancel()


async def test_table_is_unchanged_unless_a_commit_reaches_it(monkeypatch):
    async with watching(monkeypatch) as (rig, member, views, proxies):

        async def unchanged(*between):
            before = rig.log.newest_sequence()
            await rig.on_leader(*between)
            await rig.level()
            after = rig.log.newest_sequence()
            views.update(View(applied_sequence=after))
            found = []
            for changes in proxies:
                await changes.catch_up(after)
                await changes.learn(list(TABLES))
                slots = {table.name: changes.slots_of(table) for table in TABLES}
                found.append(
                    {name for name, each in slots.items() if each and not changes.changed_after(each, before)}
                )
            assert found[0] == found[1]
            return found[0]

        assert await unchanged(*SCHEMA) == set()
        assert await unchanged() == INNODB
        assert await unchanged("INSERT INTO app.top VALUES (1)") == {"strict", "Tree"}
        assert await unchanged("INSERT INTO app.low VALUES (NULL)") == INNODB - {"low"}
        triggering = ("BEGIN", "INSERT INTO app.strict VALUES (1)", "SAVEPOINT s", "COMMIT")
        assert await unchanged(*triggering) == {"top", "mid", "low"}
        assert await unchanged("INSERT INTO app.aria VALUES (1)") == INNODB
        xa = ("XA START 'x'", "DELETE FROM app.low", "XA END 'x'", "XA PREPARE 'x'", "XA COMMIT 'x'")
        assert await unchanged(*xa) == set()

        if member.database.two_phase_alter:
            await until(lambda: is_switched(rig.leader, "1"))
        statements, before = RecentStatements(member.log), rig.log.newest_sequence()
        assert await unchanged("ALTER TABLE app.aria ENGINE=InnoDB", "DELETE FROM app.aria") == set()
        assert await unchanged() == INNODB | {"aria"}
        altered = statements.newest()
        *phases, _deletion = client_groups(member.log, after=before)
        assert len(phases) == 1 + member.database.two_phase_alter
        assert altered == phases[-1].gtid.sequence
        assert statements.named_after(before) == {TableName("app", "aria")}
        assert statements.named_after(altered) == set()

        monkeypatch.setattr(recent_changes, "MAX_ENTRIES", 0)
        monkeypatch.setattr(recent_tables, "STEP_ENTRIES", 0)
        skipped = ("ALTER TABLE app.aria ENGINE=Aria", "INSERT INTO app.aria VALUES (1)")
        assert await unchanged(*skipped) == set()
        assert await unchanged() == INNODB
        assert statements.named_after(altered) is None

        monkeypatch.setattr(table_watch, "LOG_SECONDS", 0.01)
        with pytest.raises(ControlLost):
            await proxies[0].catch_up(rig.log.newest_sequence() + 1)
        monkeypatch.setattr(table_watch, "LOG_SECONDS", 60)
        assert proxies[0].is_behind
        await unchanged("INSERT INTO app.aria VALUES (1)")
        assert not proxies[0].is_behind


async def test_scan_begins_after_what_is_applied_and_reads_replaced_entries_again():
    async with running_rig(1) as rig:
        await rig.on_leader(*SCHEMA[:2], *(f"INSERT INTO app.top VALUES ({n})" for n in range(3)))
        log = rig.members[1].log
        groups = client_groups(log)[-3:]
        first, second, third = (log.read(group.index, group.index, 1)[0].data for group in groups)
    sequences, top = [group.gtid.sequence for group in groups], {TableName("app", "top")}
    received = MemoryLog(term=1)
    tables = RecentTables(received)
    received.propose([first], term=1)

    def read():
        return [(change.sequence, change.tables) for change in tables.read(sequences[0], 1)]

    received.propose([second], term=1)
    assert read() == [(sequences[0], None), (sequences[1], top)]
    for term, replacement in ((2, [second, third]), (3, [second])):
        received.commit_index, received.term = 1, term
        received.truncate(2)
        received.propose(replacement, term=term)
        assert read() == [(sequence, top) for sequence in sequences[1 : 1 + len(replacement)]]
        assert tables.sequence == sequences[len(replacement)]


NAMES = ("app.a", "app.b", "app.c", "other.a")
CREATE = "CREATE OR REPLACE TABLE {0} (id INT PRIMARY KEY, t LONGTEXT) SELECT seq id FROM app.seq_1_to_50"
CASCADE = (
    "SET STATEMENT foreign_key_checks = 0 FOR "
    "ALTER TABLE {0} ADD FOREIGN KEY (id) REFERENCES {1} (id) ON DELETE CASCADE"
)
WORK = (
    *(CREATE, CASCADE, "DELETE FROM {0} ORDER BY id LIMIT 1") * 4,
    "CREATE TABLE {0} LIKE {1}",
    "ALTER TABLE {0} ADD x INT",
    "ALTER TABLE {0} DROP x",
    "ALTER TABLE {0} RENAME {1}",
    "ALTER TABLE {0} ENGINE=Aria",
    "RENAME TABLE {0} TO app.spare, {1} TO {0}, app.spare TO {1}",
    "TRUNCATE {0}",
    "OPTIMIZE TABLE {0}, {1}",
    "ANALYZE TABLE {0}",
    "SET STATEMENT foreign_key_checks = 0 FOR DROP TABLE {0}, {1}",
    "CREATE OR REPLACE VIEW {0} AS SELECT * FROM {1}",
    "DROP VIEW {0}",
    "CREATE OR REPLACE TRIGGER {0} AFTER DELETE ON {0} FOR EACH ROW DELETE FROM {1} LIMIT 1",
    "CREATE OR REPLACE PROCEDURE {0}() DROP TABLE {1}",
    "CREATE OR REPLACE DATABASE other",
    "DROP DATABASE other; CREATE SCHEMA other",
    "BEGIN; REPLACE app.big SELECT seq, REPEAT(UUID(), 200) FROM app.seq_1_to_800;"
    "DELETE FROM {0} LIMIT 1; COMMIT",
)


async def test_generated_work_concerns_each_read_that_it_changes_and_no_bystander(monkeypatch):
    chance = random.Random(None if CHAOS else 0)
    async with watching(monkeypatch) as (rig, member, views, (changes, _)):
        tables = [CREATE.format(name) for name in (*NAMES, "app.quiet", "app.big")]
        await rig.on_leader("CREATE DATABASE app", "CREATE DATABASE other", *tables)

        async def result(name):
            try:
                return (await member.database.query(f"SELECT * FROM {name}")).rows
            except ServerError as error:
                return error.errno

        async def waits(name):
            read = frozenset({TableName(*name.split("."))})
            with suppress(ControlLost):
                await changes.learn_read(read, b"")
            return changes.newest_change(read, b"") > views.progress.applied_sequence

        for number, work in enumerate(chance.sample(WORK * 5, 5 * len(WORK))):
            if not number or chance.random() < 0.6:
                await rig.level()
                views.update(View(applied_sequence=rig.log.newest_sequence()))
                applied = {name: await result(name) for name in NAMES}
            sql = work.format(*chance.sample(NAMES, 2))
            with suppress(ServerError):
                await rig.on_leader(*sql.split(";"))
            await rig.level()
            await changes.catch_up(rig.log.newest_sequence())
            assert not await waits("app.quiet"), sql
            for name in NAMES:
                assert await waits(name) or await result(name) == applied[name], (name, sql)

        await rig.on_leader("CREATE USER newcomer")
        await rig.level()
        await changes.catch_up(rig.log.newest_sequence())
        assert await waits("app.quiet")
