"""Writers and readers that stay with their node whatever happens to it, and the check of their history."""

import threading
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress

import pymysql
import trio

from tests.network.network_cluster import NetworkCluster
from tests.support.cluster.clients import Client
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.proxy import rows
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.cluster.writing import TABLES, WriteKey, Writers, written_wholly
from tests.support.waiting import POLL_SECONDS, until

NOT_RUN = frozenset({1053, 1213, 1290})
"""docs/errors.md says of these errors that nothing was executed."""
IN_DOUBT = frozenset({1180, 2006, 2013})
"""After these the write may be there or not. Any other error is a fault: a write that ran twice gets 1062."""
NO_LEADER = 1290
DEFAULT = "default"
FRESH_LEVELS = ("strong", DEFAULT)
"""A read at these levels must see every acknowledged write, whatever is cut."""
NEWEST = "SELECT {} writer, MAX(number) FROM written GROUP BY writer"


class History(Writers):
    """Each of the nodes has its writers, and a reader at each level that pauses between its reads."""

    def __init__(
        self,
        cluster: ClusterUnderTest,
        nodes: Sequence[int],
        *,
        writers_a_node: int = 2,
        pause_seconds: float = POLL_SECONDS,
    ) -> None:
        super().__init__(cluster, writers_a_node * len(nodes))
        self._nodes = nodes
        self._pause_seconds = pause_seconds
        self._seen: set[WriteKey] = set()
        self._strong: dict[int, dict[int, int]] = {node: {} for node in nodes}
        """What the last strong read on each node returned."""
        self._reads: Counter[tuple[int, str]] = Counter()
        self._refusals: Counter[tuple[int, str]] = Counter()
        """Both count by node and level."""
        self._stale_reads: list[str] = []
        self._threads += [
            threading.Thread(target=self._read_until_stopped, args=(node, level), daemon=True)
            for node in nodes
            for level in self.levels_of(node)
        ]

    def nodes_of(self, writer: int) -> list[int]:
        return [self._nodes[writer % len(self._nodes)]]

    def levels_of(self, node: int) -> Sequence[str]:
        """Return the levels of a node's readers."""
        return (*FRESH_LEVELS, "node")

    async def wait_refused(self, *nodes: int) -> None:
        """Wait until each of these nodes has refused another read at the default level."""
        before = self._refusals.copy()
        await until(
            lambda: self._stale_reads or all((self._refusals - before)[node, DEFAULT] for node in nodes),
            f"nodes {nodes} to refuse reads",
        )

    async def wait_served(self, *nodes: int) -> None:
        """Wait until each of these nodes (default: all) has served some more writes and fresh reads."""
        before = {node: self._served(node) for node in nodes or self._nodes}

        def idle() -> list[int]:
            self._cluster.check_processes()
            return [
                node
                for node, counts in before.items()
                if any(now < then + 5 for now, then in zip(self._served(node), counts, strict=True))
            ]

        await until(
            lambda: not idle(),
            lambda: f"nodes {idle()} do not serve their clients: {dict(self.record.errors)}",
            every=0.2,
        )

    async def check(self) -> None:
        """Check the history against each server; the clients have stopped."""
        record = self.record
        print(f"{len(record.acknowledged)} writes, {self._reads.total()} reads")
        print(f"errors of writes: {dict(Counter(record.failures.values()))}")
        await assert_identical(self._cluster)
        await self.check_on(*self._cluster.numbers)
        assert set(record.failures.values()) <= NOT_RUN | IN_DOUBT, dict(record.errors)

    async def check_on(self, *nodes: int) -> None:
        """Check the history against these members' servers, which have applied all of the log."""
        record = self.record
        assert not self._stale_reads, self._stale_reads[:5]
        not_run = {key for key, code in record.failures.items() if code in NOT_RUN}
        for node in nodes:
            present = await written_wholly(self._cluster, node, self)
            assert not record.acknowledged - present, f"node-{node} has lost acknowledged writes"
            assert not self._seen - present, f"node-{node} lacks rows that a read has returned"
            assert not not_run & present, f"node-{node} has writes that were reported as not run"

    def _served(self, node: int) -> list[int]:
        writers = [writer for writer in self.writers if self.nodes_of(writer) == [node]]
        reads = [self._reads[node, level] for level in self.levels_of(node) if level in FRESH_LEVELS]
        return [*reads, *(self.record.newest.get(writer, 0) for writer in writers)]

    def _read_until_stopped(self, node: int, level: str) -> None:
        while not self._stop.wait(self._pause_seconds):
            with suppress(pymysql.err.MySQLError, OSError):
                connection = self._cluster.clients.connect(node)
                try:
                    self._read_through(connection, node, level)
                finally:
                    connection._force_close()

    def _read_through(self, connection: Client, node: int, level: str) -> None:
        """Read the newest number of each writer: it must not be less than what was known before the read."""
        sql = NEWEST.format("" if level == DEFAULT else f"/* wolfscale_consistency = {level} */")
        found: dict[int, int] = {}
        while not self._stop.wait(self._pause_seconds):
            # Without a leader, level `node` promises only that a session never goes back.
            known = [found]
            if level in FRESH_LEVELS:
                known.append(self.record.newest.copy())
            if level == "strong":
                known += self._strong.values()
            try:
                found = dict(rows(connection, sql))
            except pymysql.err.MySQLError as error:
                self._refusals[node, level] += error.args[0] == NO_LEADER
                raise
            self._seen.update(found.items())
            if any(found.get(writer, 0) < number for each in known for writer, number in each.items()):
                self._stale_reads.append(f"a read at level {level} on node-{node} gave {found} after {known}")
            if level == "strong":
                self._strong[node] = found
            self._reads[node, level] += 1


@asynccontextmanager
async def checked_history(cluster: NetworkCluster) -> AsyncIterator[History]:
    """Run clients during the block. Then every node must serve them again, and their history must hold."""
    await cluster.on_writable(TABLES)
    history = History(cluster, cluster.entrances)
    history.start()
    try:
        await history.wait_served()
        yield history
        await cluster.wait_serving()
        await history.wait_served()
    finally:
        with trio.CancelScope(shield=True):
            await history.stop()
    await history.check()
