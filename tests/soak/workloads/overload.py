"""This workload is at times far more than the cluster can carry. That is no fault, so it excuses nothing."""

import random
import threading
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

import trio
from pymysql.constants import COMMAND

from tests.soak.excuses import Risks
from tests.soak.injections import Period
from tests.soak.workloads.base import Ledger, Stage, Workload
from tests.soak.workloads.packets import until_eof
from tests.support.cluster.clients import Client
from tests.support.waiting import until

FILLING_CLIENTS = 48
"""So many clients without a pause fill a cluster on two cores: more add little to its rate."""
TABLES, ROWS, JOINED_ROWS = 4, 2000, 500
"""The tables are small, since the log, the backups and the comparisons of each round have them too."""
_POINT = "SELECT note FROM t{one} WHERE id = {id}"
_JOIN = (
    "SELECT LEFT(b.note, 2) AS category, COUNT(*) AS items, SUM(a.k) AS total "
    "FROM t{one} a JOIN t{other} b ON b.id = a.k WHERE a.id BETWEEN {first} AND {last} "
    "GROUP BY category ORDER BY total DESC LIMIT 10"
)
_UPDATE = "UPDATE t{one} SET updates = updates + 1 WHERE id = {id}"
_MIX = (*(_POINT, _POINT, _JOIN) * 3, _UPDATE)


class Overload(Workload):
    """During `pressing`, its clients run point selects, joins and a tenth of updates without a pause."""

    SCHEMA = (
        "CREATE OR REPLACE DATABASE crowd",
        *(
            f"CREATE TABLE crowd.t{table} (id INT PRIMARY KEY, k INT, updates INT, note CHAR(32), KEY (k)) "
            f"SELECT seq id, CRC32(seq) % {ROWS} + 1 k, 0 updates, MD5(seq) note FROM crowd.seq_1_to_{ROWS}"
            for table in range(TABLES)
        ),
    )
    DATABASE = "crowd"
    CLIENTS = 4 * FILLING_CLIENTS
    USES_TLS = False
    RISKS = Risks(failover={1180})
    """Before MariaDB 11.5, the log may not show whose write with autocommit it has."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._wanted = threading.Event()
        self._resting: set[int] = set()
        self._ledger = Ledger()

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        async with super().running():
            try:
                yield
            finally:
                self.stopping.set()
                self._wanted.set()

    @contextmanager
    def pressing(self) -> Iterator[Period]:
        """Overload the cluster during the block. Otherwise the clients are not even connected."""
        stage, steps, used_seconds = self.stage, sum(self._steps), time.process_time()
        stage.timeline.tell("soak", f"an overload by {self.CLIENTS} clients")
        stage.faults.overloads.append(period := Period(began=time.time()))
        self._wanted.set()
        yield period
        self._wanted.clear()
        period.ended = time.time()
        rate = (sum(self._steps) - steps) / period.seconds
        cores = (time.process_time() - used_seconds) / period.seconds
        stage.timeline.tell(
            "soak",
            f"the overload ends: {rate:.0f} statements a second; the soak's process took {cores:.2f} cores",
        )

    async def press_for(self, seconds: float) -> None:
        """Overload the cluster for a time, whatever faults there are."""
        with self.pressing():
            await trio.sleep(seconds)

    async def wait_served(self) -> None:
        if self._wanted.is_set():
            await super().wait_served()

    async def wait_gone(self) -> None:
        """Wait until each client has got its last response, and has disconnected."""
        await until(
            lambda: self.stage.timeline.problems or len(self._resting) == self.CLIENTS,
            "the clients of the overload to leave",
            every=0.1,
        )

    async def check(self, leader: int) -> None:
        sums = (f"(SELECT SUM(updates) FROM t{table})" for table in range(TABLES))
        [(updates,)] = await self.rows_on(leader, f"SELECT {' + '.join(sums)}")
        self._ledger.check_count(int(updates))

    def _goes_on(self) -> bool:
        self._resting.add(threading.get_ident())
        self._wanted.wait()
        self._resting.remove(threading.get_ident())
        return super()._goes_on()

    def _entrance(self, place: int, chance: random.Random) -> int:
        entrances = self.stage.cluster.shape.entrances
        return entrances[place % len(entrances)]

    def _use(self, client: Client, number: int, place: int, chance: random.Random) -> None:
        while self._wanted.is_set() and not self.stopping.is_set():
            # Each client has its own phase, or all would commit together.
            statement = _MIX[(place + self._steps[place]) % len(_MIX)]
            first = chance.randint(1, ROWS - JOINED_ROWS)
            sql = statement.format(
                one=chance.randrange(TABLES),
                other=chance.randrange(TABLES),
                id=chance.randint(1, ROWS),
                first=first,
                last=first + JOINED_ROWS - 1,
            )
            if statement is _UPDATE:
                with self._ledger.writing():
                    assert client.query(sql) == 1, sql
            else:
                assert _count_rows(client, sql) == (10 if statement is _JOIN else 1), sql
            self._steps[place] += 1


def _count_rows(client: Client, sql: str) -> int:
    """Run a query without decoding its columns and rows, which would take the servers' processor time."""
    client._execute_command(COMMAND.COM_QUERY, sql)
    until_eof(client)
    return len(until_eof(client))
