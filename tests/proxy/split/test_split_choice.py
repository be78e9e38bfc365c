"""A transaction splits where that pays, and a moment of overload keeps no later one on the leader."""

import pytest

from tests.support.proxy.fast_path_session import READ, WRITE, following
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.constants import Capability, Command, Status
from wolfscale.proxy.cluster import table_changes
from wolfscale.proxy.cluster.node_calls import Sources
from wolfscale.proxy.cluster.table_changes import TableChanges, slot_of
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.execution.steps import Await
from wolfscale.proxy.routing import LOCAL
from wolfscale.proxy.rules.transaction_profile import WRITING_TURNS
from wolfscale.proxy.split.split_transactions import SplitTransactions
from wolfscale.proxy.state.transaction.response import Response


class Follower:
    """This class takes a session's steps without servers, and stands for its node."""

    def __init__(self):
        self.session = session = following(int(Capability.PROTOCOL_41))
        self.splits, self.transaction = SplitTransactions(session.runner), session.context.facts.transaction
        self.tables = TableChanges(self)
        self.milliseconds, self.sequence = 10_000, 0
        self.own_commands, self.demands = [], []
        session.context.connections.backends.reading_node = self
        session.views.follow_server = lambda: self.demands.append(self.sequence)

    async def table_changes(self, after, through):
        if through > self.sequence:
            raise ControlLost("behind")

    async def table_sources(self, tables):
        return Sources(barrier=0, slots=[(slot_of(table),) for table in tables])

    def commit(self, table, *, ms_ago, is_applied=True):
        self.sequence += 1
        self.tables.note_change(slot_of(TableName("", table)), self.sequence)
        self.tables.note(examined=self.sequence)
        self.milliseconds += ms_ago
        if is_applied:
            self.session.change(applied_sequence=self.sequence)

    async def read(self, sql):
        """Run a read, and return whether it was local."""
        read = self._classify(sql)
        is_local = (await self._take(self.splits.before_read(read))).target is LOCAL
        server = self.session.reader if is_local else self.session.writer
        self.transaction.on_response(Response(server, read, sql, Status.IN_TRANS, rows=1, in_trans=True))
        return is_local

    async def run(self, after_read, reads=1):
        """Run a transaction of reads and one more statement, and return whether the reads were local."""
        self.transaction.on_begun(b"\x03BEGIN")
        self.own_commands, self.demands = [], []
        is_local = all([await self.read(READ) for _ in range(reads)])
        await self._take(self.splits.before_leader(self._classify(after_read), Command.QUERY))
        self.transaction.reset()
        return is_local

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
            else:
                self.own_commands += step.commands


@pytest.fixture
def follower(monkeypatch):
    follower = Follower()
    connection = type(follower.session.writer)
    monkeypatch.setattr(connection, "redefined_sequence", 0)
    monkeypatch.setattr(connection, "committed_sequence", property(lambda _: follower.sequence))
    monkeypatch.setattr(table_changes, "monotonic_ns", lambda: follower.milliseconds * 1_000_000)
    return follower


@pytest.mark.parametrize("write", [WRITE, READ + b" FOR UPDATE"])
async def test_writers_of_a_busy_table_stop_splitting_until_one_only_reads(follower, write):
    for _ in range(WRITING_TURNS + 1):
        follower.commit("t", ms_ago=100)
        is_local = await follower.run(write)
    assert (is_local, follower.own_commands, follower.demands) == (False, [], [])
    await follower.run(b"COMMIT")
    assert await follower.run(b"COMMIT")


async def test_writers_keep_reading_quiet_tables_locally(follower):
    for _ in range(2 * WRITING_TURNS):
        follower.commit("other", ms_ago=0)
        assert await follower.run(WRITE)


async def test_writers_keep_splitting_while_that_spares_the_leader_reads(follower):
    for _ in range(2 * WRITING_TURNS):
        follower.commit("t", ms_ago=100)
        assert await follower.run(WRITE, reads=5)


async def test_readers_that_begin_like_writers_stay_local(follower):
    for after_read in [*[WRITE] * 9, b"COMMIT"] * 5:
        follower.commit("t", ms_ago=100)
        assert await follower.run(after_read)


async def test_read_that_finds_the_replica_behind_has_it_fed_at_once(follower):
    follower.commit("t", ms_ago=100, is_applied=False)
    assert not await follower.run(b"COMMIT")
    assert follower.demands


async def test_read_of_a_quiet_table_leaves_the_replica_fed_in_batches(follower):
    follower.commit("t", ms_ago=100)
    assert await follower.run(b"COMMIT")
    assert not follower.demands


async def test_open_split_reads_on_while_the_log_lacks_a_later_commit(follower):
    follower.commit("t", ms_ago=100)
    follower.transaction.on_begun(b"\x03BEGIN")
    assert await follower.read(READ)
    with pytest.raises(ControlLost):
        await follower.tables.catch_up(follower.sequence + 1)
    assert await follower.read(b"SELECT v FROM other")
