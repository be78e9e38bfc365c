"""A job refills a table under LOCK TABLES ... WRITE, and readers must never find it half done."""

import itertools
import random
import time

from tests.soak.attempts import last_attempt
from tests.soak.excuses import Risks
from tests.soak.injections import Period
from tests.soak.workloads.base import Stage, Workload
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows, status

SHARE_OF_REFILLS = 0.03
"""Refills are rare, since each moves the new read-only transactions of all workloads to the leader."""


class Refills(Workload):
    """Each refill first leaves one row with its negated number, which tells a reader whose work it has seen.

    A refill that fails stays half done, as on one MariaDB.
    """

    SCHEMA = ("CREATE OR REPLACE TABLE demo.refilled (id INT PRIMARY KEY, refill INT) SELECT 1 id, 0 refill",)
    CLIENTS = 2
    PAUSE_SECONDS = 0.2
    RISKS = Risks(conflicts=True, failover={1180, 1927})
    """A table lock is lost with the leader, and the log does not show the response of a REPLACE."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._numbers = itertools.count(1)
        self._finished: set[tuple[int, str]] = set()
        self._seen_half_done: set[tuple[int, str]] = set()
        """Both sets have refills with the term in which that happened."""

    def step(self, client: Client, chance: random.Random) -> None:
        period, term = Period(began=time.time()), status(client, "term")
        if chance.random() < SHARE_OF_REFILLS:
            number, found = next(self._numbers), self._finished
            rows(client, "LOCK TABLES refilled WRITE WAIT 5")
            rows(client, f"REPLACE INTO refilled VALUES (1, {-number})")
            time.sleep(2 * self.PAUSE_SECONDS)
            rows(client, f"REPLACE INTO refilled VALUES (1, {number})")
            rows(client, "UNLOCK TABLES")
        else:
            [(number,)], found = rows(client, "SELECT -refill FROM refilled"), self._seen_half_done
        is_released = self.stage.faults.may_read_old_rows(last_attempt().node, period)
        if number > 0 and not is_released and term == status(client, "term"):
            found.add((number, term))
        elif number > 0 and found is self._seen_half_done:
            self.stage.availability.count("a read of a half-done refill")

    async def check(self, leader: int) -> None:
        passed = self._seen_half_done & self._finished
        assert not passed, f"reads have passed these locks: {passed}"
