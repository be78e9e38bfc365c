"""A node collects the statistics by digest from its proxy workers and from all other nodes.

This shares an event loop with Raft, so it works in short steps, and reuses a large collection for a while.
"""

import contextlib
import heapq
import time
from collections.abc import Collection
from dataclasses import dataclass, field
from operator import attrgetter

import msgspec
import trio

from wolfscale.common.reports.statements import Author, StatementOrder, StatementReport, StatementRow
from wolfscale.node.declared_rpcs import RpcService, rpc
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.control_stream import Caller
from wolfscale.proxy.cluster.node_names import node_name
from wolfscale.proxy.cluster.statement_rows import author_of, statement_rows
from wolfscale.proxy.cluster.statement_totals import (
    Entry,
    Running,
    StatementTable,
    WorkerStatements,
    longest_running,
)
from wolfscale.proxy.errors import ControlLost

WORKER_SECONDS = 1.5
NODE_SECONDS = 2.5
ENTRIES_PER_SECOND = 1000
"""A collection is reused for one second for each full thousand of its entries."""
AUTHOR_SECONDS = 10.0
"""An author that no proxy knew is not searched for again within this time."""
_STEP = 100
"""Other tasks run after this many entries or rows."""


class NodeStatements(msgspec.Struct, frozen=True, kw_only=True):
    """A node reports the merged entries of the proxies that follow it.

    Attributes:
        has_all_running: whether each of the proxies has reported its running calls.
    """

    node: str
    entries: list[Entry]
    running: list[Running] = []
    has_all_running: bool = False


@dataclass(slots=True)
class _Collection:
    """A collection holds the entries of all nodes, and the rows that were made of them, by user."""

    entries: list[Entry]
    running: list[Running]
    missing: list[str]
    running_missing: list[str]
    valid_until: float
    rows: dict[str | None, list[StatementRow]] = field(default_factory=dict)


class StatementCalls(RpcService):
    """This class implements `StatementSource`, and responds to the RPC of other nodes.

    Args:
        node: this node.
        workers: the proxy workers that follow this node at any time.
    """

    def __init__(self, node: Node, workers: Collection[Caller]) -> None:
        super().__init__(node)
        self._workers = workers
        self._collection = _Collection([], [], [], [], 0.0)
        self._collecting = trio.Lock()
        self._author: Author | None = None
        self._author_of, self._author_until = 0, 0.0

    async def statements(self, order: StatementOrder, limit: int, user: str | None) -> StatementReport:
        """Return the first rows in this order, of one user's statements or with None of everybody's."""
        asked = time.monotonic()
        async with self._collecting:
            collection = await self._valid_at(asked)
            if user not in collection.rows:
                collection.rows[user] = await _rows([*collection.entries, *collection.running], user)
        first = heapq.nlargest(limit, collection.rows[user], key=attrgetter(order.value, "total_seconds"))
        return StatementReport(
            statements=first, missing=collection.missing, running_missing=collection.running_missing
        )

    async def author(self, sequence: int) -> Author | None:
        """Return the author of the heavy commit with this GTID sequence number, or None if it is unknown."""
        asked = time.monotonic()
        if sequence != self._author_of or (self._author is None and self._author_until < asked):
            async with self._collecting:
                self._author = author_of((await self._valid_at(asked)).entries, sequence)
                self._author_of, self._author_until = sequence, asked + AUTHOR_SECONDS
        return self._author

    async def _valid_at(self, asked: float) -> _Collection:
        if self._collection.valid_until < asked:
            self._collection = await self._collect()
        return self._collection

    async def _collect(self) -> _Collection:
        began = time.monotonic()
        reports = [await self._report.here(), *await self._report.on_others()]
        known = {report.node for report in reports}
        missing = [node_name(member.id) for member in self._node.membership.members if member.id not in known]
        entries = [entry for report in reports for entry in report.entries]
        running = [calls for report in reports for calls in report.running]
        running_missing = sorted(node_name(report.node) for report in reports if not report.has_all_running)
        valid_until = began + len(entries) // ENTRIES_PER_SECOND
        return _Collection(entries, running, missing, running_missing, valid_until)

    @rpc("sessions.statements", NODE_SECONDS)
    async def _report(self) -> NodeStatements:
        responses: list[object] = []

        async def ask(worker: Caller) -> None:
            with trio.move_on_after(WORKER_SECONDS), contextlib.suppress(ControlLost):
                responses.append(await worker.request("statements", running=True))

        workers = list(self._workers)
        async with trio.open_nursery() as nursery:
            for worker in workers:
                nursery.start_soon(ask, worker)
        table, running, has_all_running = StatementTable(), list[Running](), len(responses) == len(workers)
        # A standalone proxy reports to one node only, and responds to the others with an empty result.
        for encoded in (response for response in responses if isinstance(response, bytes)):
            reported = msgspec.msgpack.decode(encoded, type=WorkerStatements | list[Entry])
            if isinstance(reported, WorkerStatements):
                entries = reported.entries
                running += reported.running
            else:
                entries, has_all_running = reported, False  # a proxy of release 0.7.0
            for start in range(0, len(entries), _STEP):
                table.merge(entries[start : start + _STEP])
                await trio.lowlevel.checkpoint()
        return NodeStatements(
            node=self._node.id,
            entries=list(table.entries.values()),
            running=longest_running(running),
            has_all_running=has_all_running,
        )


async def _rows(records: list[Entry | Running], user: str | None) -> list[StatementRow]:
    rows = []
    for row in statement_rows(records, user, time.time()):
        rows.append(row)
        if len(rows) % _STEP == 0:
            await trio.lowlevel.checkpoint()
    return rows
