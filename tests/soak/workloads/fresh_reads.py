"""This workload writes through one node, and reads at once through all others."""

import itertools
import queue
import random
import time
from contextlib import suppress

from tests.soak import freshness
from tests.soak.excuses import Risks
from tests.soak.freshness import Form, Read, Verdict
from tests.soak.timeline import Event
from tests.soak.workloads.base import Stage, Workload
from tests.soak.workloads.packets import execute, prepare
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows
from tests.support.waiting import TIMEOUT, until

READERS_A_NODE = 4
"""Each write wakes one reader, so that reads still arrive at a node that has stopped responding."""
_SELECT = "SELECT writer, version FROM {}"
_JOIN = "SELECT writer, MIN(version) FROM parents JOIN items USING (writer) GROUP BY writer ORDER BY SUM(id)"
"""A full machine lets quick reads pass, while slow ones like this take turns."""
_QUERIES = dict.fromkeys(Form, _SELECT.format("parents")) | {
    Form.VIEW: _SELECT.format("shown"),
    Form.CASCADE: _SELECT.format("children"),
    Form.JOIN: _JOIN,
    Form.PREPARED_JOIN: _JOIN,
}
_PREPARED = (Form.PREPARED, Form.PREPARED_JOIN)


class FreshReads(Workload):
    """Each node has a writer that raises the version of its own row, and readers of all rows."""

    SCHEMA = (
        "DROP DATABASE IF EXISTS fresh",
        "CREATE DATABASE fresh",
        "USE fresh",
        "CREATE TABLE parents (writer INT PRIMARY KEY, version INT NOT NULL, UNIQUE (writer, version))",
        "CREATE TABLE children (writer INT PRIMARY KEY, version INT NOT NULL, "
        "FOREIGN KEY (writer, version) REFERENCES parents (writer, version) ON UPDATE CASCADE)",
        "CREATE DEFINER = app VIEW shown AS SELECT writer, version FROM parents",
        "INSERT INTO parents SELECT seq, 0 FROM seq_1_to_9",
        "INSERT INTO children SELECT * FROM parents",
        "CREATE TABLE items (id INT PRIMARY KEY, writer INT) "
        "SELECT seq id, seq % 9 + 1 writer FROM seq_1_to_2000",
    )
    DATABASE = "fresh"
    WRITES_A_SECOND = 3
    SPACING_SECONDS = 1.5
    """While a read hangs, the next waits this long, so that some are left for the writes of a new leader."""
    RISKS = Risks(failover={1180, 1213}, lost_reader={1213})
    """The writers use autocommit, and a replayed read finds newer rows."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        self._shape = stage.cluster.shape
        self._nodes = self._shape.entrances
        self.CLIENTS = len(self._nodes) * (1 + READERS_A_NODE)
        super().__init__(stage, chance)
        self._versions = itertools.count(1)
        self._acknowledged = dict.fromkeys(self._nodes, 0)
        self._calls: dict[int, queue.Queue[None]] = {node: queue.Queue(1) for node in self._nodes}
        self._forms = {node: itertools.cycle(Form) for node in self._nodes}
        self._busy_until = dict.fromkeys(self._nodes, 0.0)
        self._reads: list[Read] = []

    async def wait_served(self) -> None:
        """Wait until enough reads are checked, and each node serves them again."""
        before = len(self._reads)

        def lacking() -> list[str]:
            served = {read.node for read in self._reads[before:]}
            found = [f"a read through node-{node}" for node in self._nodes if node not in served]
            return found or self._verdict().lacking(self._nodes)

        await until(
            lambda: self.stage.timeline.problems or not lacking(),
            lambda: f"fresh reads: {lacking()}",
            seconds=2 * TIMEOUT,
            every=0.5,
        )

    async def check(self, leader: int) -> None:
        stale = (verdict := self._verdict()).stale
        excused = sum(read.is_stale for read in verdict.excused)
        self.stage.availability.count("stale reads of the last release", times=excused)
        shown = (
            Event(r.began, f"node-{r.node}", f"{r.form}: {r.seen} after {r.required}") for r in stale[:10]
        )
        assert not stale, f"{len(stale)} reads have missed acknowledged writes:\n" + "\n".join(
            map(str, shown)
        )

    def summary(self) -> str:
        return f"fresh reads {self._verdict()}"

    def _verdict(self) -> Verdict:
        return freshness.judge(list(self._reads), self.stage.faults)

    def _entrance(self, place: int, chance: random.Random) -> int:
        return self._nodes[place % len(self._nodes)]

    def _use(self, client: Client, number: int, place: int, chance: random.Random) -> None:
        if place < len(self._nodes):
            while not self.stopping.is_set():
                self._write(client, number)
                self.stopping.wait(2 * chance.random() * len(self._nodes) / self.WRITES_A_SECOND)
            return
        # In 0.7.0 a voter that loses its disk, and its vote with it, has a weaker default.
        if number == self._shape.released:
            rows(client, "SET wolfscale_consistency = 'cluster'")
        statement_ids = {form: prepare(client, _QUERIES[form]) for form in _PREPARED}
        while not self.stopping.is_set():
            self._read(client, number, statement_ids)

    def _write(self, client: Client, number: int) -> None:
        version = next(self._versions)
        # A write whose client has lost its connection may run after the next one.
        rows(client, f"UPDATE parents SET version = GREATEST(version, {version}) WHERE writer = {number}")
        self._acknowledged[number] = version
        for node, calls in self._calls.items():
            if node != number and time.monotonic() >= self._busy_until[node]:
                with suppress(queue.Full):
                    calls.put_nowait(None)

    def _read(self, client: Client, number: int, statement_ids: dict[Form, bytes]) -> None:
        form = next(self._forms[number])
        # A transaction begins before the write, or its BEGIN would do the waiting for the read.
        if form is Form.READ_ONLY:
            rows(client, "START TRANSACTION READ ONLY")
        elif form is Form.READ_COMMITTED:
            rows(client, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
            client.autocommit(False)
        # In READ COMMITTED, a transaction's later reads take another path than its first.
        for _ in range(2 if form is Form.READ_COMMITTED else 1):
            if not self._is_called(number):
                return
            self._busy_until[number] = time.monotonic() + self.SPACING_SECONDS
            required, began = self._acknowledged.copy(), time.time()
            found = (
                execute(client, statement_ids[form]) if form in _PREPARED else rows(client, _QUERIES[form])
            )
            seen = {writer: version for writer, version in found if writer in required}
            self._reads.append(
                Read(began=began, ended=time.time(), node=number, form=form, required=required, seen=seen)
            )
            self._busy_until[number] = 0.0
        if form in (Form.READ_ONLY, Form.READ_COMMITTED):
            rows(client, "COMMIT")
        if form is Form.READ_COMMITTED:
            client.autocommit(True)
            rows(client, "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")

    def _is_called(self, number: int) -> bool:
        """Wait for a write through another node; return False if the round ends first."""
        while not self.stopping.is_set():
            with suppress(queue.Empty):
                self._calls[number].get(timeout=1)
                return True
        return False
