"""These workloads run the clients of other tests, whose histories have checkers of their own."""

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pymysql
import sqlalchemy

from tests.network.network_history import History as WrittenHistory
from tests.soak.workloads.base import DISK_FULL, IN_DOUBT, NOT_RUN, Stage, Workload, in_thread
from tests.support.cluster import orm_ledger, writing
from tests.support.cluster.clients import Client
from tests.support.snapshots import bank, checker
from tests.support.snapshots.history import History, Span
from tests.support.snapshots.tellers import TRANSFER_SHARES, Tellers
from tests.support.waiting import PATIENCE
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.plan import LOOPBACK


class _NotedHistory(WrittenHistory):
    def __init__(self, stage: Stage) -> None:
        super().__init__(stage.cluster, stage.cluster.shape.entrances, writers_a_node=1, pause_seconds=0.4)
        self._stage = stage

    def _count(self, error: Exception) -> None:
        super()._count(error)
        self._stage.judge("writers", error.args)


class Writers(Workload):
    """Writers and readers stay with their node; reads are `strong`, or must never go back in time."""

    SCHEMA = (
        "DROP TABLE IF EXISTS demo.children, demo.parents, demo.written, demo.keyless, demo.totals",
        *writing.TABLES,
    )

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._history = _NotedHistory(stage)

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

    async def prepare(self) -> None:
        *_, [(isolated,)] = await self.stage.cluster.on_writable(
            [*self.SCHEMA, "SELECT @@innodb_snapshot_isolation"]
        )
        self._history = History(
            snapshot_isolation=bool(isolated), failover_errors=frozenset(NOT_RUN | IN_DOUBT | DISK_FULL)
        )
        self._tellers = Tellers(self._history, self._chance)

    def step(self, client: Client, chance: random.Random) -> None:
        begins = chance.random() < 0.5
        client.autocommit(begins)
        began = self._tellers.now()
        try:
            self._tellers.transact(client, chance, chance.choice(TRANSFER_SHARES), begins=begins)
        finally:
            if self.stage.silence:
                self._history.silences.append(Span(began, self._tellers.now()))

    async def check(self, leader: int) -> None:
        # Faults follow each other so closely that any transaction may have been replayed.
        self._history.leader_changes.append(Span(0, self._tellers.now()))
        self._history.final = bank.parse(await self.rows_on(leader, bank.select_all(list(bank.TABLES)).sql))
        await in_thread(checker.check, self._history)


class Orm(Workload):
    """SQLAlchemy at its defaults books payments, with a pool of connections to each node."""

    PAUSE_SECONDS = 0.2

    async def prepare(self) -> None:
        cluster = self.stage.cluster
        url = (
            f"mysql+pymysql://{ACCOUNT}:{PASSWORD}@{LOOPBACK}:{{}}/{DATABASE}?read_timeout={3 * PATIENCE:.0f}"
        )
        self._engines = {
            number: sqlalchemy.create_engine(url.format(cluster.node(number).mysql_port))
            for number in cluster.shape.entrances
        }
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
