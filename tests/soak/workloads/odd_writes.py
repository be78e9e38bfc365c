"""These writes make it hard for a copy to hold exactly what its position says."""

import random

from tests.soak.workloads.base import Ledger, Stage, Workload
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows

SHARE_OF_TRUNCATES = 0.02


class OddWrites(Workload):
    """XA transactions commit in two phases, and the Aria table is truncated; no fault is under way."""

    SCHEMA = ("CREATE OR REPLACE TABLE demo.prepared (token INT NOT NULL)",)
    PAUSE_SECONDS = 0.05

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._ledger = Ledger()

    def step(self, client: Client, chance: random.Random) -> None:
        if chance.random() < SHARE_OF_TRUNCATES:
            rows(client, "TRUNCATE visits")
        with self._ledger.writing() as token:
            rows(client, f"XA START '{token}'")
            rows(client, f"INSERT INTO prepared VALUES ({token})")
            for verb in ("END", "PREPARE", "COMMIT"):
                rows(client, f"XA {verb} '{token}'")

    async def check(self, leader: int) -> None:
        self._ledger.check(await self.rows_on(leader, "SELECT token FROM prepared"))
