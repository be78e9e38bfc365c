"""An operator enables and disables scheduled events, and an application has one-time events run."""

import random
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from tests.soak.excuses import Risks
from tests.soak.injections import Period
from tests.soak.workloads.base import Ledger, Stage, Workload
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows
from tests.support.waiting import until

SWITCHES = ("first", "second", "third")
MAX_DELAY_SECONDS = 4
_ENABLED = (
    "SELECT event_name FROM information_schema.events WHERE event_schema = 'scheduled' AND status = 'ENABLED'"
)


class Events(Workload):
    """Each acknowledged status lasts, and a one-time event runs once unless a fault hits its moment.

    A leader of the last release keeps neither promise, so a run with such a member only sends the statements.
    """

    SCHEMA = (
        "CREATE OR REPLACE DATABASE scheduled",
        "CREATE TABLE scheduled.runs (token INT NOT NULL)",
        *(
            f"CREATE DEFINER = app EVENT scheduled.{name} ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DO 1"
            for name in SWITCHES
        ),
    )
    DATABASE = "scheduled"
    PAUSE_SECONDS = 1.5
    RISKS = Risks(failover={1180, 1317, 1927})
    """DDL is not replayed."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._ledger = Ledger()
        self._acknowledged = dict.fromkeys(SWITCHES, True)
        self._is_checked = stage.cluster.shape.released is None

    def step(self, client: Client, chance: random.Random) -> None:
        # Only the leader, to which a locking read goes, shows an event as enabled.
        self._check_switches(rows(client, _ENABLED + " FOR UPDATE"))
        if chance.random() < 0.6:
            name = chance.choice(SWITCHES)
            enables = not self._acknowledged.pop(name, False)
            rows(client, f"ALTER EVENT {name} {'ENABLE' if enables else 'DISABLE'}")
            self._acknowledged[name] = enables
            return
        with self._ledger.writing() as token:
            rows(
                client,
                f"CREATE EVENT once_{token} ON SCHEDULE AT NOW() + INTERVAL "
                f"{chance.randint(1, MAX_DELAY_SECONDS)} SECOND ON COMPLETION "
                f"{chance.choice(('', 'NOT'))} PRESERVE DO INSERT INTO runs VALUES ({token})",
            )

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Check and drop the events when the clients stop, since the cluster must then come to rest."""
        async with super().running():
            yield
        await self._end(await self.stage.cluster.wait_writable())

    async def _end(self, leader: int) -> None:
        async def is_idle() -> bool:
            return not await self.rows_on(leader, _ENABLED + " AND event_type = 'ONE TIME'")

        if self._is_checked:
            await until(is_idle, "the one-time events to run")
            self._check_switches(await self.rows_on(leader, _ENABLED))
            await until(lambda: self._has_all_runs(leader), "each one-time event's row")
        # A new copy for the outside replica would lack the events.
        drops = await self.rows_on(leader, "SELECT name FROM mysql.event WHERE db = 'scheduled'")
        await self.stage.cluster.on_writable([f"DROP EVENT IF EXISTS scheduled.{name}" for (name,) in drops])

    def _check_switches(self, found) -> None:
        enabled = {name for (name,) in found}
        wrong = {name: wanted for name, wanted in self._acknowledged.items() if wanted != (name in enabled)}
        assert not (wrong and self._is_checked), f"these acknowledged statuses are lost: {wrong}"

    async def _has_all_runs(self, leader: int) -> bool:
        runs = Counter(token for (token,) in await self.rows_on(leader, "SELECT token FROM runs"))
        assert not (twice := [token for token, count in runs.items() if count > 1]), f"run twice: {twice}"
        doubtful = await self.rows_on(
            leader, "SELECT event_name FROM wolfscale.known_event WHERE is_doubtful"
        )
        return all(
            token in runs
            or (f"once_{token}",) in doubtful
            # As on one MariaDB, a run that has begun is lost with its server.
            or self.stage.faults.on_leader(Period(began=at, ended=at + MAX_DELAY_SECONDS))
            for token, at in self._ledger.acknowledged.items()
        )
