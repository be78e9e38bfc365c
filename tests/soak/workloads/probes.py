"""Probes write only what the manual says is replayed or looked up, and measure the pauses."""

import itertools
import random
import time
from collections.abc import Collection

from tests.soak.excuses import Risks
from tests.soak.injections import Period
from tests.soak.workloads.base import Ledger, Stage, Workload
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows
from wolfscale.mysql.mariadb_versions import LOGS_CONNECTION_ID, parse_version


class Probes(Workload):
    """Each node has a client with autocommit, and one whose transaction is nearly always open.

    Each has its own table and keeps its connection, so the loss of another node may cost it no error.
    """

    DATABASE = "probes"

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        self._nodes = 2 * stage.cluster.shape.entrances
        self.CLIENTS = len(self._nodes)
        self.SCHEMA = (
            "CREATE OR REPLACE DATABASE probes",
            *(f"CREATE TABLE probes.t{place} (token INT PRIMARY KEY)" for place in range(self.CLIENTS)),
        )
        super().__init__(stage, chance)
        self._ledgers = [Ledger() for _ in self._nodes]
        self._served_since = [0.0] * self.CLIENTS

    async def prepare(self) -> None:
        *_, [(version,)] = await self.stage.cluster.on_writable([*self.SCHEMA, "SELECT VERSION()"])
        if not LOGS_CONNECTION_ID.is_in(parse_version(version)):
            self.RISKS = Risks(unnamed_writer=True)

    def are_served(self, nodes: Collection[int], *, since: float) -> bool:
        """Return whether each probe of these nodes has begun and committed a write since a time."""
        return self.stopping.is_set() or all(self._served_since[p] > since for p in self._places(nodes))

    def longest_pause(self, nodes: Collection[int], period: Period) -> Period:
        """Return the longest part of a period in which some probe of these nodes has committed nothing."""
        gaps = []
        for place in self._places(nodes):
            times = list(self._ledgers[place].acknowledged.values())
            within = (at for at in times if period.began < at < period.ended)
            gaps += itertools.pairwise([period.began, *within, period.ended])
        return max((Period(began=one, ended=other) for one, other in gaps), key=lambda gap: gap.seconds)

    async def check(self, leader: int) -> None:
        for place, ledger in enumerate(self._ledgers):
            ledger.check(await self.rows_on(leader, f"SELECT token FROM t{place}"))

    def _places(self, nodes: Collection[int]) -> list[int]:
        return [place for place, node in enumerate(self._nodes) if node in nodes]

    def _entrance(self, place: int, chance: random.Random) -> int:
        return self._nodes[place]

    def _use(self, client: Client, number: int, place: int, chance: random.Random) -> None:
        ledger, has_transactions = self._ledgers[place], 2 * place < self.CLIENTS
        client.autocommit(not has_transactions)
        while self._goes_on():
            with ledger.writing() as token:
                rows(client, f"INSERT INTO t{place} VALUES ({token})")
                if has_transactions:
                    time.sleep(self.PAUSE_SECONDS)
                    rows(client, "COMMIT")
            self._served_since[place] = ledger.began[token]
            self._steps[place] += 1
            if not has_transactions:
                time.sleep(self.PAUSE_SECONDS)
