"""A transaction waits and tries again where that pays, and no reason to read on the leader lasts."""

import pytest

from tests.support.proxy.fast_path_session import READ, WRITE, following
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.constants import Capability, Command, Status
from wolfscale.proxy.cluster import table_changes
from wolfscale.proxy.cluster.node_calls import Sources
from wolfscale.proxy.cluster.table_changes import RESTLESS_SECONDS, TableChanges, slot_of
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.execution.steps import Await, Until
from wolfscale.proxy.routing import LOCAL
from wolfscale.proxy.rules.transaction_profile import (
    MAX_SLOTS,
    REMEMBERED_TURNS,
    WRITING_TURNS,
    TransactionProfile,
)
from wolfscale.proxy.split import tries
from wolfscale.proxy.split.split_transactions import SplitTransactions
from wolfscale.proxy.state.transaction.response import Response


class Follower:
    """This class takes a session's steps without servers, and stands for its node.

    Attributes:
        beside_snapshots, beside_waits: the tables that others change during the next such steps, in turn.
    """

    def __init__(self):
        self.session = session = following(int(Capability.PROTOCOL_41))
        self.splits, self.transaction = SplitTransactions(session.runner), session.context.facts.transaction
        self.tables = TableChanges(self)
        self.now, self.sequence, self.is_stuck = 10.0, 0, False
        self.beside_snapshots, self.beside_waits = [], []
        self.snapshots = self.waits = 0
        session.context.connections.backends.reading_node = self
        self.commit("earlier")
        session.change(applied_sequence=self.sequence)

    async def table_changes(self, after, through):
        if through > self.sequence:
            raise ControlLost("behind")

    async def table_sources(self, tables):
        return Sources(barrier=0, slots=[(slot_of(table),) for table in tables])

    def commit(self, table):
        self.sequence += 1
        self.tables.note_change(slot_of(TableName("", table)), self.sequence)
        self.tables.note(examined=self.sequence)
        self.session.change(committed_sequence=self.sequence)

    def begin(self):
        self.transaction.on_begun(b"\x03BEGIN")
        self.snapshots = self.waits = 0

    async def read(self, table):
        """Run a read, and return whether it was local."""
        read = self._classify(sql := f"SELECT v FROM {table}".encode())
        is_local = (await self._take(self.splits.before_read(read))).target is LOCAL
        server = self.session.reader if is_local else self.session.writer
        self.transaction.on_response(Response(server, read, sql, Status.IN_TRANS, rows=1, in_trans=True))
        return is_local

    async def run(self, tables, after_reads=b"COMMIT"):
        """Run a transaction that reads a table for each letter, and return those that it has read locally."""
        self.begin()
        local = "".join([table for table in tables if await self.read(table)])
        await self._take(self.splits.before_leader(self._classify(after_reads), Command.QUERY))
        self.transaction.reset()
        return local

    def _classify(self, sql):
        return self.session.classifier.classify(sql, self.session.context.settings.mode)

    async def _take(self, steps):
        while True:
            try:
                step = next(steps)
            except StopIteration as end:
                return end.value
            if isinstance(step, Await):
                await step.work()
            elif isinstance(step, Until):
                self._wait(step)
            elif step.commands[-1].endswith(b"LIMIT 1"):
                self.snapshots += 1
                self._commit_next(self.beside_snapshots)

    def _wait(self, step):
        self.waits += 1
        if self.is_stuck:
            self.now += 2 * step.seconds
        else:
            self.session.change(applied_sequence=step.sequence)
            self._commit_next(self.beside_waits)

    def _commit_next(self, tables):
        if tables:
            self.commit(tables.pop(0))


@pytest.fixture
def follower(monkeypatch):
    follower = Follower()
    connection = type(follower.session.writer)
    monkeypatch.setattr(connection, "redefined_sequence", 0)
    monkeypatch.setattr(connection, "committed_sequence", property(lambda _: follower.sequence))
    for module in (table_changes, tries):
        monkeypatch.setattr(module, "monotonic", lambda: follower.now)
    return follower


@pytest.mark.parametrize(("changed", "waits"), [("a", 1), ("b", 1), ("c", 0)])
async def test_first_read_waits_for_the_tables_that_such_transactions_read(follower, changed, waits):
    await follower.run("ab")
    follower.commit(changed)
    assert (await follower.run("ab"), follower.waits, follower.snapshots) == ("ab", waits, 1)


@pytest.mark.parametrize(("changed", "snapshots"), [("a", 2), ("bab", 4), ("c", 1)])
async def test_snapshots_are_taken_again_until_they_are_equal_in_those_tables(follower, changed, snapshots):
    await follower.run("ab")
    follower.beside_snapshots = list(changed)
    assert (await follower.run("ab"), follower.snapshots) == ("ab", snapshots)
    assert follower.session.statistics.snapshots_retaken == snapshots - 1


async def test_commit_after_the_snapshots_does_not_count_for_those_tables(follower):
    await follower.run("ab")
    follower.begin()
    assert await follower.read("a")
    follower.commit("b")
    assert await follower.read("b")


async def test_table_that_differs_is_read_on_the_leader_if_it_was_not_expected(follower):
    follower.beside_snapshots = ["b"]
    assert await follower.run("abc") == "ac"


async def test_table_that_recent_transactions_have_not_read_is_forgotten(follower):
    await follower.run("ab")
    for _ in range(2 * REMEMBERED_TURNS):
        await follower.run("a")
    follower.commit("b")
    assert (await follower.run("a"), follower.waits) == ("a", 0)


def test_profile_of_many_schemas_stays_small():
    profile = TransactionProfile()
    for slot in range(10 * MAX_SLOTS):
        profile.note_read({slot})
    assert len(profile.slots) == MAX_SLOTS


@pytest.mark.parametrize("tables", ["sab", "asb"])
@pytest.mark.parametrize("beside", ["beside_snapshots", "beside_waits"])
async def test_table_that_never_rests_goes_to_the_leader_alone_and_then_at_once(follower, tables, beside):
    await follower.run(tables)
    follower.commit("s")
    setattr(follower, beside, ["s"] * 99)
    assert (await follower.run(tables), follower.waits) == ("ab", 1 + tries.MAX_TRIES)
    follower.commit("s")
    assert (await follower.run(tables), follower.waits) == ("ab", 0)
    assert follower.snapshots == (tables[0] != "s")
    setattr(follower, beside, [])
    follower.now += RESTLESS_SECONDS
    assert await follower.run(tables) == tables


async def test_other_tables_are_still_waited_for_beside_one_that_never_rests(follower):
    await follower.run("sa")
    follower.tables.note_restless([slot_of(TableName("", "s"))])
    follower.commit("a")
    follower.commit("s")
    assert (await follower.run("sa"), follower.waits) == ("a", 1)


@pytest.mark.parametrize("write", [WRITE, READ + b" FOR UPDATE"])
@pytest.mark.parametrize("longer", [("ab", b"COMMIT"), ("abc", WRITE)])
async def test_transactions_that_write_after_two_reads_stay_on_the_leader(follower, write, longer):
    for _ in range(WRITING_TURNS):
        assert await follower.run("ab", write) == "ab"
    follower.commit("a")
    assert (await follower.run("ab", write), follower.waits, follower.snapshots) == ("", 0, 0)
    assert await follower.run(*longer) == longer[0][2:]
    assert await follower.run("ab", write) == "ab"


async def test_replica_that_is_behind_is_waited_for_once(follower):
    follower.commit("a")
    follower.is_stuck = True
    assert (await follower.run("ab"), follower.waits) == ("b", 1)
    assert (await follower.run("ab"), follower.waits) == ("b", 0)
    follower.session.change(applied_sequence=follower.sequence)
    assert await follower.run("ab") == "ab"


async def test_open_split_reads_on_while_the_log_lacks_a_later_commit(follower):
    follower.begin()
    assert await follower.read("a")
    with pytest.raises(ControlLost):
        await follower.tables.catch_up(follower.sequence + 1)
    assert await follower.read("b")
