"""An operator undoes a mistake, then the undo, and so on, while the faults strike and kill the command."""

import itertools
import random
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from tests.soak.injections import Harm, Period
from tests.soak.workloads.base import Stage, run_on_plain
from tests.support.cluster.commands import config_of
from tests.support.forked_nodes import run_command
from tests.support.waiting import TIMEOUT
from wolfscale.mysql.binlog.gtid import parse_gtid

TABLE = "{0}.mistaken"
SCHEMA = (
    f"CREATE OR REPLACE TABLE {TABLE} (id INT PRIMARY KEY, total INT, note INT, saved INT, "
    f"twin INT REFERENCES {TABLE} (id))",
    f"SET STATEMENT foreign_key_checks = 0 FOR INSERT INTO {TABLE} "
    "SELECT seq, seq, 0, 0, IF(seq % 2 AND {1}, seq ^ 2, NULL) FROM {0}.seq_1_to_4000",
)
"""With cycles, the rows with odd ids refer to each other in pairs."""
MISTAKE = (
    "BEGIN",
    f"UPDATE {TABLE} SET total = 0, saved = 1",
    f"SET STATEMENT foreign_key_checks = {{2}} FOR DELETE FROM {TABLE} WHERE id % 2",
    "COMMIT",
)
LATER = f"UPDATE {TABLE} SET note = id, saved = 2 WHERE id % 10 = 0"
CHECKSUM = f"CHECKSUM TABLE {TABLE}"
PAUSE_SECONDS = 20
ATTEMPTS = 20


class Mistake:
    """In the end the table must be that of the plain MariaDB, which has not run the mistake."""

    def __init__(
        self, stage: Stage, chance: random.Random, has_gap_after: Callable[[int], Awaitable[bool]]
    ) -> None:
        self._stage = stage
        self._cluster = stage.cluster
        self._chance = chance
        self._has_gap_after = has_gap_after
        self._began = time.time()
        self._has_cycles = chance.random() < 0.5
        self._selection: list[str] = []
        """The first undo finds the mistake by these arguments."""
        self._gtids: list[str] = []
        """These transactions are undone next; none if a fault has cost the log that this needs."""

    async def prepare(self) -> None:
        """Make the mistake and a later change; no fault is under way."""
        statements = (*SCHEMA, *MISTAKE, "SELECT @@last_gtid", LATER, "SELECT @@last_gtid")
        *_, ((gtid,),), _, ((later,),) = await self._cluster.on_writable(self._in("demo", statements))
        self._gtids = [gtid]
        self._selection = [f"{gtid}..{later}", "--table", "demo.mistaken", "--column", "total"]

    @asynccontextmanager
    async def running(self, *, is_brief: bool) -> AsyncIterator[None]:
        """Undo during the block, an odd number of times."""
        async with trio.open_nursery() as operator:
            operator.start_soon(self._go_back_and_forth, over := trio.Event(), is_brief)
            yield
            over.set()

    async def check(self, leader: int) -> None:
        """Compare the table with the oracle's."""
        if not self._gtids:
            return
        statements = ("CREATE DATABASE {0}", *SCHEMA, LATER, CHECKSUM, "DROP DATABASE {0}")
        *_, ((_, wanted),), _ = await run_on_plain(self._stage.oracle, self._in("sound", statements))
        [(_, found)] = await self._cluster.query(leader, CHECKSUM.format("demo"))
        assert found == wanted, "the undo has not given the rows of a server without the mistake"

    def _in(self, database: str, statements: tuple[str, ...]) -> list[str]:
        return [each.format(database, self._has_cycles, int(not self._has_cycles)) for each in statements]

    async def _go_back_and_forth(self, over: trio.Event, is_brief: bool) -> None:
        for count in itertools.count(1):
            with trio.move_on_after(self._chance.uniform(0, 2 * PAUSE_SECONDS)):
                await over.wait()
            await self._undo()
            if not self._gtids or (count % 2 and (is_brief or over.is_set())):
                return

    async def _undo(self) -> None:
        cluster, timeline = self._cluster, self._stage.timeline
        host = cluster.shape.veteran
        network = Path(cluster.network_namespace(cluster.node(host)))
        for attempt in range(ATTEMPTS):
            since = Period(began=time.time())
            arguments = (
                "undo",
                *(self._selection or self._gtids),
                "--keep=saved",
                "--yes",
                *config_of(cluster, host),
            )
            with trio.move_on_after(3 * TIMEOUT if attempt else self._chance.uniform(1, 8)) as kill:
                code, output, errors = await run_command(*arguments, network=network)
            if kill.cancelled_caught:
                continue
            timeline.tell(
                "undo", f"attempt {attempt + 1} exited with {code}: {' '.join(errors.split())[-300:]}"
            )
            if code == 0:
                self._gtids = output.decode().rpartition("wolfscale undo")[2].split()
                self._selection = []
                assert self._gtids, output
                return
            assert "Traceback" not in errors, errors
            assert "conflict" not in errors, output
            if re.search("no member's log has|has a gap after", errors) and await self._has_lost_its_log():
                self._stage.availability.count("an undo across a gap that a bulk load has left in the log")
                self._gtids = []
                return
            self._stage.availability.demand(self._stage.faults.during(since), "a failed undo", errors)
            await trio.sleep(5)
        raise AssertionError("the undo does not get to its end")

    async def _has_lost_its_log(self) -> bool:
        first = min(parse_gtid(each).sequence for each in self._gtids)
        is_outrun = self._stage.faults.during(Period(began=self._began), Harm.LOG_FILLED)
        return bool(is_outrun) and await self._has_gap_after(first)
