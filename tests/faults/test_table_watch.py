"""A node publishes from its log which tables change, to workers and to standalone proxies alike."""

import msgspec
import pytest
import trio

from tests.faults.fault_rig import running_rig
from tests.support.held_alters import is_switched
from tests.support.replication.groups import client_groups
from tests.support.replication.memory_log import MemoryLog
from tests.support.waiting import until
from wolfscale.app.proxies.split import table_watch
from wolfscale.app.proxies.split.table_watch import TableWatch
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.node_calls import NodeCalls
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.cluster.table_changes import TableChanges
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import ControlLost
from wolfscale.replication.log import recent_changes
from wolfscale.replication.log.recent_changes import RecentStatements, RecentTables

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


async def test_table_is_unchanged_unless_a_commit_reaches_it(monkeypatch):
    monkeypatch.setattr(table_watch, "LOG_SECONDS", 60)
    monkeypatch.setattr(table_watch, "SERVER_SECONDS", 60)
    monkeypatch.setattr(table_watch, "LOOKUP_SECONDS", 60)
    async with running_rig(2) as rig, trio.open_nursery() as nursery:
        member, numbers, views = rig.members[2], SharedNumbers(), Views()

        async def ask(name, **arguments):
            try:
                response = await (watch.changes if name == "table_changes" else watch.sources)(**arguments)
            except WolfScaleError as error:
                raise ControlLost(str(error)) from error
            return msgspec.to_builtins(response)

        watch = TableWatch(member.log, member.log, lambda: False, member.database.query, views, numbers)
        nursery.start_soon(watch.look_up_tables)
        proxies = TableChanges(NodeCalls(ask), numbers), TableChanges(NodeCalls(ask))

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
        nursery.cancel_scope.cancel()


async def test_entries_that_replace_received_ones_count_as_a_change_of_everything():
    async with running_rig(1) as rig:
        await rig.on_leader(*SCHEMA[:2], *(f"INSERT INTO app.top VALUES ({n})" for n in range(3)))
        log = rig.members[1].log
        groups = client_groups(log)[-3:]
        first, second, third = (log.read(group.index, group.index, 1)[0].data for group in groups)
    sequences, top = [group.gtid.sequence for group in groups], {TableName("app", "top")}
    received = MemoryLog(term=1)
    tables = RecentTables(received)
    received.propose([first], term=1)
    assert tables.read() == [(sequences[0], None)]
    received.propose([second, third], term=1)
    assert tables.read() == [(sequences[1], top), (sequences[2], top)]
    for term, replacement in ((2, [second, third]), (3, [second])):
        received.commit_index, received.term = 1, term
        received.truncate(2)
        received.propose(replacement, term=term)
        assert tables.read() == [(sequences[len(replacement)], None)]
        assert tables.sequence == sequences[len(replacement)]
