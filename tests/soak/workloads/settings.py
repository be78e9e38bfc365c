"""An administrator keeps changing a global variable, at which each follower, repair and restore must wait."""

import random
from functools import partial

import pymysql

from tests.soak.excuses import Risks
from tests.soak.workloads.base import Workload
from tests.support.cluster.clients import Client
from tests.support.waiting import until_equal

_UNKNOWN_OUTCOME = 1180


class Settings(Workload):
    """All servers end up with the last value."""

    PAUSE_SECONDS = 2.5
    RISKS = Risks(failover={_UNKNOWN_OUTCOME})

    _acknowledged: int | None = None

    def step(self, client: Client, chance: random.Random) -> None:
        self._acknowledged, seconds = None, chance.randrange(10, 1_000_000)
        client.query(f"SET GLOBAL long_query_time = {seconds}")
        self._acknowledged = seconds

    def judge(self, error: Exception) -> None:
        """Demand the same excuse for an unconfirmed setting as for any write whose outcome is unknown."""
        if "has not confirmed the setting" in str(error):
            error = pymysql.OperationalError(_UNKNOWN_OUTCOME, str(error))
        super().judge(error)

    def is_unfinished(self) -> bool:
        return self._acknowledged is None

    async def check(self, leader: int) -> None:
        for number in self.stage.cluster.shape.servers:
            value = partial(self.rows_on, number, "SELECT @@GLOBAL.long_query_time")
            await until_equal(value, ((self._acknowledged,),))
