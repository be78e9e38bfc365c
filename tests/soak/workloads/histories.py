"""These workloads run the clients of other tests, whose histories have checkers of their own."""

import random
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import pymysql
import sqlalchemy

from tests.network.network_history import DEFAULT
from tests.network.network_history import History as WrittenHistory
from tests.soak.attempts import last_attempt, trace
from tests.soak.excuses import DISK_FULL, IN_DOUBT, OF_FAULTS, Attempt, Risks, is_conflict
from tests.soak.workloads.base import Stage, Workload, in_thread
from tests.support.cluster import orm_ledger, writing
from tests.support.cluster.clients import Client
from tests.support.snapshots import bank, checker
from tests.support.snapshots.history import History, Span
from tests.support.snapshots.tellers import TRANSFER_SHARES, Tellers
from tests.support.waiting import TIMEOUT
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.plan import LOOPBACK


class _NotedHistory(WrittenHistory):
    def __init__(self, workload: Workload) -> None:
        cluster = workload.stage.cluster
        super().__init__(cluster, cluster.shape.entrances, writers_a_node=1, pause_seconds=0.4)
        self._judge = workload.judge

    def levels_of(self, node: int) -> Sequence[str]:
        is_released = node == self._cluster.shape.released
        return [level for level in super().levels_of(node) if level != DEFAULT or not is_released]

    def _count(self, error: Exception) -> None:
        super()._count(error)
        self._judge(error)

    def _read_through(self, connection: Client, node: int, level: str) -> None:
        try:
            super()._read_through(connection, node, level)
        except pymysql.MySQLError as error:
            self._judge(error)


class Writers(Workload):
    """Writers and readers stay with their node; reads are fresh, or at least never go back in time."""

    SCHEMA = (
        "DROP TABLE IF EXISTS demo.children, demo.parents, demo.written, demo.keyless, demo.totals",
        *writing.TABLES,
    )
    RISKS = Risks(conflicts=True, failover={1180})
    """Before MariaDB 11.5, the log may not show whose write with autocommit it has."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._history = _NotedHistory(self)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        self._history.start()
        try:
            yield
        finally:
            await self._history.stop()

    async def wait_served(self) -> None:
        await self._history.wait_served()

    async def check(self, leader: int) -> None:
        await self._history.check_on(leader)

    def summary(self) -> str:
        return f"writers {len(self._history.record.acknowledged)}"


class Transfers(Workload):
    """Tellers move money between accounts, and read tables and a view in the same transactions."""

    SCHEMA = bank.CREATE
    DATABASE = "bank"
    CLIENTS = 3
    PAUSE_SECONDS = 0.3
    RISKS = Risks(conflicts=True, failover={1213})
    """A replayed read may find newer rows."""

    async def prepare(self) -> None:
        *_, [(isolated,)] = await self.stage.cluster.on_writable(
            [*self.SCHEMA, "SELECT @@innodb_snapshot_isolation"]
        )
        self._history = History(snapshot_isolation=bool(isolated), failover_errors=OF_FAULTS)
        self._tellers = Tellers(self._history, self._chance)
        self._transactions: list[tuple[Span, Attempt]] = []

    def step(self, client: Client, chance: random.Random) -> None:
        begins = chance.random() < 0.5
        client.autocommit(begins)
        began, began_at = self._tellers.now(), time.time()
        try:
            self._tellers.transact(client, chance, chance.choice(TRANSFER_SHARES), begins=begins)
        except pymysql.MySQLError as error:
            # The checker knows which conflicts are possible, and the run's judge all other errors.
            if not is_conflict(error.args):
                self._history.leader_changes.append(Span(began, self._tellers.now()))
            raise
        finally:
            attempt = Attempt(began=began_at, ended=time.time(), node=last_attempt().node)
            self._transactions.append((Span(began, self._tellers.now()), attempt))

    async def check(self, leader: int) -> None:
        faults, count = self.stage.faults, self.stage.availability.count
        for span, attempt in self._transactions:
            if faults.on_leader(attempt) or faults.on(attempt.node, attempt):
                self._history.leader_changes.append(span)
                count("transfers that may have been replayed")
            if faults.on_unresponsive_leader(attempt) and faults.may_read_old_rows(attempt.node, attempt):
                self._history.silences.append(span)
                count("transfers that may have an old snapshot of the last release")
        self._history.final = bank.parse(await self.rows_on(leader, bank.select_all(list(bank.TABLES)).sql))
        await in_thread(checker.check, self._history)


class Orm(Workload):
    """SQLAlchemy at its defaults books payments, with a pool of connections to each node."""

    PAUSE_SECONDS = 0.2

    async def prepare(self) -> None:
        cluster = self.stage.cluster
        url = (
            f"mysql+pymysql://{ACCOUNT}:{PASSWORD}@{LOOPBACK}:{{}}/{DATABASE}?read_timeout={3 * TIMEOUT:.0f}"
        )
        self._engines = {
            number: sqlalchemy.create_engine(url.format(cluster.node(number).mysql_port))
            for number in cluster.shape.entrances
        }
        for number, engine in self._engines.items():
            sqlalchemy.event.listen(engine, "connect", lambda client, _, n=number: trace(client, n))
        self._payers = {
            cluster.node(number).mysql_port: orm_ledger.Payer(engine, number, self._chance)
            for number, engine in self._engines.items()
        }
        await in_thread(orm_ledger.create_tables, self._engines[1], list(self._engines))

    def step(self, client: Client, chance: random.Random) -> None:
        if error := self._payers[client.port].pay().error:
            raise pymysql.MySQLError(*error)

    async def check(self, leader: int) -> None:
        for engine in self._engines.values():
            engine.dispose()  # the pool may hold a connection to a node that was killed since
        try:
            for payer in self._payers.values():
                await in_thread(payer.assert_exact, IN_DOUBT | DISK_FULL)
        finally:
            for engine in self._engines.values():
                engine.dispose()
