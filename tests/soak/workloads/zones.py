"""Sessions in a time zone of their own write all tables but one, whose index depends on the zone."""

import random

import pymysql

from tests.soak.excuses import Risks
from tests.soak.workloads.base import Workload
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows
from wolfscale.mysql.error_numbers import Errno

_MOVE = "UPDATE shifts SET at = at + INTERVAL 1 MINUTE"


class Zones(Workload):
    """The write that would diverge is refused by each node and under each leader."""

    SCHEMA = (
        "SET time_zone = DEFAULT",
        # The outside replica keeps the zone of a migration (MARIADB.md, 40.4), which gives the same value.
        "CREATE OR REPLACE TABLE demo.shifts (id INT KEY, at TIMESTAMP NULL, "
        "h INT AS (MINUTE(at) MOD 30), KEY (h))",
        "INSERT INTO demo.shifts (id, at) VALUES (1, '2001-01-01')",
        "CREATE OR REPLACE TABLE demo.clocked (id INT KEY, at TIMESTAMP NULL)",
    )
    PAUSE_SECONDS = 1.0
    RISKS = Risks(failover={1180})
    """The log does not show the response of a REPLACE."""

    def step(self, client: Client, chance: random.Random) -> None:
        rows(client, "SET time_zone = '+05:45'")
        rows(client, "REPLACE INTO clocked VALUES (1, NOW())")
        rows(client, f"SET STATEMENT time_zone = DEFAULT FOR {_MOVE}")
        try:
            rows(client, _MOVE)
        except pymysql.MySQLError as error:
            if error.args[0] != Errno.NOT_SUPPORTED_YET:
                raise
        else:
            raise AssertionError("a write in another time zone was not refused")

    async def check(self, leader: int) -> None:
        sql = "SET STATEMENT time_zone = DEFAULT FOR SELECT h FROM shifts {} INDEX (h)"
        indexed, computed = [await self.rows_on(leader, sql.format(hint)) for hint in ("FORCE", "IGNORE")]
        assert indexed == computed
