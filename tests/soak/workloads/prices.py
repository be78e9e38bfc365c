"""A client writes to the table whose rows are damaged, so that its comparison and repair meet writes."""

import random

from tests.soak import damage
from tests.soak.excuses import Risks
from tests.soak.workloads.base import Workload
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows


class Prices(Workload):
    """The outside replica shows whether a repair has lost one of these writes."""

    PAUSE_SECONDS = 0.5
    RISKS = Risks(failover={1180})
    """The log may not show how many rows the UPDATE has matched."""

    def step(self, client: Client, chance: random.Random) -> None:
        rows(client, f"UPDATE {damage.TABLE} SET views = views + 1 WHERE id = {chance.choice(damage.SPARED)}")
