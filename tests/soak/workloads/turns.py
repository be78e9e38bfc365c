"""Workers take turns by the lock of a row that none of them changes."""

import random
import time
from itertools import pairwise

from tests.soak.excuses import Risks
from tests.soak.workloads.base import Ledger, Stage, Workload
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows

TURN_SECONDS = 0.3


class Turns(Workload):
    """No two workers have the lock at once and both commit, although a replay would notice nothing of it."""

    SCHEMA = (
        "DROP DATABASE IF EXISTS turns",
        "CREATE DATABASE turns",
        "CREATE TABLE turns.turn (id INT PRIMARY KEY) SELECT 1 id",
        "CREATE TABLE turns.taken (id INT PRIMARY KEY)",
    )
    DATABASE = "turns"
    CLIENTS = 3
    PAUSE_SECONDS = 0.1
    RISKS = Risks(conflicts=True)

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._ledger = Ledger()
        self._turns: list[tuple[float, float]] = []

    def step(self, client: Client, chance: random.Random) -> None:
        with self._ledger.writing() as key:
            rows(client, "BEGIN")
            rows(client, "SELECT id FROM turn WHERE id = 1 FOR UPDATE")
            began = time.time()
            rows(client, f"INSERT INTO taken VALUES ({key})")
            time.sleep(2 * TURN_SECONDS * chance.random())
            ended = time.time()
            rows(client, "COMMIT")
        self._turns.append((began, ended))

    async def check(self, leader: int) -> None:
        self._ledger.check(await self.rows_on(leader, "SELECT id FROM taken"))
        # A member of the last release has no barrier.
        if self.stage.cluster.shape.released is None:
            shared = [(one, other) for one, other in pairwise(sorted(self._turns)) if other[0] < one[1]]
            assert not shared, f"two workers had the lock at these times, and both committed: {shared}"
