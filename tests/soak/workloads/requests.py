"""Each request has a connection of its own, as with PHP, and two accounts take turns."""

import random

from tests.soak.excuses import Risks
from tests.soak.workloads.base import STEPS_A_LOGIN, Workload
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows
from tests.support.waiting import TIMEOUT

USERS, PASSWORD = ("shop_front", "shop_office"), "request-password"
_SETTINGS = "SELECT CURRENT_USER(), DATABASE(), @@time_zone = '+03:21', @@autocommit FROM requests.hits"
_ON_LEADER = "SELECT CURRENT_USER(), @@time_zone = '+03:21', @cart, LAST_INSERT_ID(), @@in_transaction"
_LEFTOVERS = (
    "SET time_zone = '+03:21'",
    "SET @cart = 7",
    "DO LAST_INSERT_ID(7)",
    "USE requests",
    "SET autocommit = 0",
)


class Requests(Workload):
    """A request runs as its own account on both of its servers, and finds nothing of an earlier one."""

    SCHEMA = (
        "CREATE OR REPLACE DATABASE requests",
        "CREATE TABLE requests.hits (id INT PRIMARY KEY, n INT) SELECT 1 AS id, 0 AS n",
        *(f"CREATE OR REPLACE USER {user} IDENTIFIED BY '{PASSWORD}'" for user in USERS),
        f"GRANT SELECT, UPDATE ON requests.* TO {', '.join(USERS)}",
    )
    PAUSE_SECONDS = 0.5
    RISKS = Risks(conflicts=True, failover={1180, 1213, 1927})
    """The write may use autocommit, or wait for the rollback of the previous request. The leader may die
    before the proxy has the variable."""

    def _work_through(self, number: int, place: int, chance: random.Random) -> None:
        # The requests stay with one node, so that they meet each other's pooled connections.
        for turn in range(STEPS_A_LOGIN):
            user = USERS[turn % len(USERS)]
            client = self.stage.cluster.clients.connect(
                number, user=user, password=PASSWORD, database=None, read_timeout=int(3 * TIMEOUT)
            )
            try:
                _request(client, f"{user}@%", chance)
                client.close()
            finally:
                client._force_close()
            self._steps[place] += 1
            if self.stopping.wait(2 * self.PAUSE_SECONDS * chance.random()):
                return


def _request(client: Client, account: str, chance: random.Random) -> None:
    for sql, wanted in (_SETTINGS, (account, None, 0, 1)), (_ON_LEADER, (account, 0, None, 0, 0)):
        assert (found := rows(client, sql)) == [wanted], f"{account} gets {found} from {sql}"
    for sql in chance.sample(_LEFTOVERS, 2):
        rows(client, sql)
    # These take the settings to both servers.
    rows(client, "SELECT n FROM requests.hits")
    rows(client, "UPDATE requests.hits SET n = n + 1 WHERE id = 1")
