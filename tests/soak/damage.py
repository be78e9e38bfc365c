"""One member's rows are damaged past the log, and an operator repairs them as the manual says."""

import random
import re
import time
from contextlib import suppress

import pymysql

from tests.soak.cluster import RECOVERY_SECONDS
from tests.soak.injections import Period
from tests.soak.timeline import log_events
from tests.soak.workloads.base import Stage
from tests.support.waiting import TIMEOUT, until
from wolfscale.api.errors import ApiError
from wolfscale.api.verification import VerifyRequest
from wolfscale.api.verify_client import VerifyClient, repair_plan
from wolfscale.backup.store.names import Manifest
from wolfscale.demo.conditions import writable_node

DAMAGED_ROWS = "damaged rows"
TABLE = "prices"
ROWS = tuple((number, 3 * number) for number in range(1, 1001))
SPARED = range(10, 901, 10)
"""Clients write only these rows, which no damage changes: a damaged leader would log the wrong values.

They have no time, since the outside replica may index it in another zone (MARIADB.md, 40.4).
"""
_IN_GLOBAL_ZONE = "SET time_zone = DEFAULT"
SCHEMA = (
    _IN_GLOBAL_ZONE,
    "USE demo",
    f"CREATE OR REPLACE TABLE {TABLE} (id INT PRIMARY KEY, cents INT NOT NULL, "
    "views INT INVISIBLE DEFAULT 0, "
    "since TIMESTAMP INVISIBLE NULL DEFAULT NOW(), hour INT AS (HOUR(since)) INVISIBLE, KEY (hour))",
    f"INSERT INTO {TABLE} (id, cents, since) SELECT seq, 3 * seq, IF(seq % {SPARED.step}, NOW(), NULL) "
    f"FROM seq_1_to_{len(ROWS)}",
)
DAMAGES = (
    [f"DELETE FROM {TABLE} WHERE id > 900"],
    [f"UPDATE {TABLE} SET cents = 0 WHERE id % 100 = 7"],
    [f"REPLACE INTO {TABLE} VALUES (0, 1)"],
    [  # the row stays the same, and gets another entry in the index
        "BEGIN",
        f"DELETE FROM {TABLE} WHERE id = 1",
        "SET time_zone = '-11:00'",
        f"INSERT INTO {TABLE} (id, cents, since) SELECT 1, 3, since FROM {TABLE} WHERE id = 2",
        "COMMIT",
    ],
)
_REPLACED = re.compile(rf"cloning: cloned |without a third member's confirmation .*\bdemo\.{TABLE}\b")
_UNREACHABLE = (pymysql.MySQLError, OSError, ApiError)


class Damage:
    """The operator knows which rows are right, as one would from an invoice."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._cluster = stage.cluster
        self._timeline = stage.timeline
        self._since = 0.0
        self._victim = 0
        self._periods: list[tuple[float, float]] = []
        """Some member's rows were wrong from each of these times to the second."""

    @property
    def has_happened(self) -> bool:
        """Return whether any member's rows have been damaged so far."""
        return bool(self._victim)

    def may_be_unseen_in(self, backup: Manifest) -> bool:
        """Return whether a backup may have damage that a clone has ended, or spread, before any verdict."""
        lines = [line for name, path in self._cluster.logs().items() for line in log_events(name, path)]
        against = re.compile(rf"the members' data differs.* members=(\"[^\"]*)?\b{backup.member}\b")
        verdicts = [line.at for line in lines if against.search(line.text)]
        return any(
            backup.began_at < repaired and damaged < backup.ended_at
            for damaged, repaired in self._periods
            if not any(max(damaged, backup.began_at) < at < repaired for at in verdicts)
        )

    async def do(self, number: int, chance: random.Random) -> None:
        """Damage a member's rows, as soon as its server runs."""
        sql = chance.choice(DAMAGES)
        self._since, self._victim = time.time(), number

        async def is_done() -> bool:
            with suppress(*_UNREACHABLE):
                return bool(
                    await self._cluster.run_on(number, ["SET sql_log_bin = 0", _IN_GLOBAL_ZONE, *sql], "demo")
                )
            return False

        await until(is_done, f"the server of node-{number}", seconds=3 * TIMEOUT, every=0.5)
        self._timeline.tell("fault", f"damage node-{number}: {'; '.join(sql)}")

    async def repair(self) -> None:
        """Compare and repair the table until it is right and equal on all members."""
        await until(self._is_repaired, f"the repair of {TABLE}", seconds=RECOVERY_SECONDS, every=1)
        self._periods.append((self._since, time.time()))

    async def check_indexes(self) -> None:
        """Check that no repair or clone has left index entries of another time zone."""
        for number in self._cluster.shape.servers:
            assert await self._has_right_index(number), f"node-{number} has a wrong index on {TABLE}"

    async def _has_right_index(self, number: int) -> bool:
        sums = [f"SELECT SUM(hour) FROM {TABLE} {hint} INDEX (hour)" for hint in ("FORCE", "IGNORE")]
        _, indexed, computed = await self._cluster.run_on(number, [_IN_GLOBAL_ZONE, *sums], "demo")
        return indexed == computed

    async def _is_repaired(self) -> bool:
        cluster = self._cluster
        if not cluster.is_whole(found := await cluster.statuses()):
            return False
        try:
            sql = f"SELECT * FROM {TABLE} ORDER BY id"
            right = [n for n in cluster.shape.servers if await cluster.query(n, sql, "demo") == ROWS]
            right = [n for n in right if await self._has_right_index(n)]
            if not right:
                await self._enter_anew()
                return False
            client = VerifyClient(cluster.node(writable_node(found)).endpoint)
            report = await client.compare(VerifyRequest(database="demo", table=TABLE, percent=100))
            if report.differences and not (report.error or report.left_out):
                [difference] = report.differences
                assert set(difference.sound or ()) <= {f"node-{n}" for n in right}, f"wrong verdict: {report}"
                plan = repair_plan(report, None if difference.sound else f"node-{right[0]}")
                await client.repair(plan, lambda text: self._timeline.tell("operator", text))
        except _UNREACHABLE as error:
            self._timeline.note("operator", str(error))
            return False
        return report.is_equal and right == cluster.shape.servers

    async def _enter_anew(self) -> None:
        """Write the rows again. A clone takes unknown damage over, as may a repair with nobody to ask."""
        for number in set(self._cluster.shape.servers) - {self._victim}:
            lines = log_events(f"node-{number}", self._cluster.node(number).log_path)
            assert any(line.at > self._since and _REPLACED.search(line.text) for line in lines), (
                f"node-{number} has the wrong rows of {TABLE}, although it could ask a third member"
            )
            causes = self._stage.faults.on_data_of(number, Period(began=self._since))
            self._stage.availability.demand(causes, "damage that a member has taken over", f"node-{number}")
        self._timeline.tell("operator", f"all members have taken the damage over: {TABLE} is entered anew")
        await self._cluster.on_writable(SCHEMA)
