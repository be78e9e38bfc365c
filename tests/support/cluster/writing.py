"""Writers that go on whatever happens to the cluster, and the judgement of what became of their writes."""

import itertools
import threading
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import pymysql
import trio

from tests.support.cluster.clients import Client
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import POLL_SECONDS, until

WriteKey = tuple[int, int]
"""A write's writer and its number, both part of each row that it makes."""

TABLES = (
    "CREATE TABLE IF NOT EXISTS demo.written (writer INT, number INT, note VARCHAR(64) NOT NULL, "
    "at DATETIME(6) NOT NULL DEFAULT NOW(6), chance DOUBLE NOT NULL DEFAULT RAND(), "
    "name CHAR(36) NOT NULL DEFAULT UUID(), PRIMARY KEY (writer, number))",
    "CREATE TABLE IF NOT EXISTS demo.keyless (writer INT, number INT, padding VARCHAR(200))",
    "CREATE TABLE IF NOT EXISTS demo.parents (writer INT, number INT, PRIMARY KEY (writer, number))",
    "CREATE TABLE IF NOT EXISTS demo.children (writer INT, number INT, child INT, "
    "FOREIGN KEY (writer, number) REFERENCES demo.parents (writer, number) "
    "ON DELETE CASCADE ON UPDATE CASCADE)",
    "CREATE TABLE IF NOT EXISTS demo.totals (writer INT PRIMARY KEY, transactions INT NOT NULL)",
)


@dataclass(slots=True)
class Record:
    """What all writers were told; may be read while they run.

    Attributes:
        acknowledged: writes whose OK the client has seen.
        newest: the number of each writer's last one.
        unknown: writes that were sent and got no OK: they may be there or not.
        failures: the number of the error that each of those got.
        errors: the errors seen, with how often.
    """

    acknowledged: set[WriteKey] = field(default_factory=set)
    newest: dict[int, int] = field(default_factory=dict)
    unknown: set[WriteKey] = field(default_factory=set)
    failures: dict[WriteKey, int] = field(default_factory=dict)
    errors: Counter[str] = field(default_factory=Counter)


class Writers:
    """Threads that write one row or one transaction after another through any node that takes them.

    They keep the cluster's pace unless `flat_out` is set, and hurry for as many writes as a test waits for.
    """

    transaction_every = 4
    """Each so-many-th write is a transaction over all tables; the others are single rows."""
    _next_writer = itertools.count(1)

    def __init__(self, cluster: ClusterUnderTest, count: int = 4, *, flat_out: bool = False) -> None:
        self.record = Record()
        self._cluster = cluster
        self._flat_out = flat_out
        self._stop = threading.Event()
        self._numbers = {next(self._next_writer): itertools.count(1) for _ in range(count)}
        """The numbers of each writer's next writes."""
        self._threads = self._writing_threads()

    @property
    def writers(self) -> list[int]:
        """The numbers of these writers, which no other writer of the process has."""
        return list(self._numbers)

    def start(self) -> None:
        """Begin to write."""
        for thread in self._threads:
            thread.start()

    async def stop(self) -> None:
        """End after the write that is under way; returns when all have ended."""
        self._stop.set()
        await until(lambda: not any(thread.is_alive() for thread in self._threads), "the writers to end")

    def resume(self) -> None:
        """Write again after `stop`, into the same record."""
        self._stop.clear()
        self._threads = self._writing_threads()
        self.start()

    async def wait_acknowledged(self, more: int = 100) -> None:
        """Wait until so many more writes are acknowledged."""
        wanted = len(self.record.acknowledged) + more
        with self._cluster.pace.hurried():
            await until(
                lambda: len(self.record.acknowledged) >= wanted,
                lambda: (
                    f"{wanted - len(self.record.acknowledged)} of {more} writes are not acknowledged; "
                    f"{dict(self.record.errors)}"
                ),
            )

    def nodes_of(self, writer: int) -> list[int]:
        """Return the nodes that a writer connects to, the next one after each error."""
        nodes = list(self._cluster.numbers)
        turn = writer % len(nodes)
        return nodes[turn:] + nodes[:turn]

    def _connect(self, node: int) -> Client:
        return self._cluster.clients.connect(node)

    def _statements(self, writer: int, number: int) -> list[str]:
        insert = f"INSERT INTO written (writer, number, note) VALUES ({writer}, {number}, '{{}} {number}')"
        if number % self.transaction_every:
            return [insert.format("write")]
        return [
            "BEGIN",
            insert.format("transaction"),
            f"INSERT INTO keyless VALUES ({writer}, {number}, REPEAT('x', 100))",
            f"INSERT INTO parents VALUES ({writer}, {number})",
            f"INSERT INTO children VALUES ({writer}, {number}, 1), ({writer}, {number}, 2)",
            f"DELETE FROM parents WHERE writer = {writer} AND number < {number - 40}",
            f"INSERT INTO totals VALUES ({writer}, 1) "
            "ON DUPLICATE KEY UPDATE transactions = transactions + 1",
            "COMMIT",
        ]

    def _writing_threads(self) -> list[threading.Thread]:
        return [
            threading.Thread(target=self._write_until_stopped, args=(writer,), daemon=True)
            for writer in self._numbers
        ]

    def _write_until_stopped(self, writer: int) -> None:
        for node in itertools.cycle(self.nodes_of(writer)):
            if self._stop.is_set():
                return
            try:
                connection = self._connect(node)
            except (pymysql.err.MySQLError, OSError) as error:
                self._count(error)
                self._stop.wait(POLL_SECONDS)
                continue
            try:
                self._write_through(connection, writer)
            finally:
                # PyMySQL's close() raises on a connection that is gone already.
                connection._force_close()  # type: ignore[attr-defined]

    def _write_through(self, connection: Client, writer: int) -> None:
        while not self._stop.is_set():
            key = (writer, next(self._numbers[writer]))
            try:
                for statement in self._statements(*key):
                    connection.query(statement)
            except pymysql.err.MySQLError as error:
                self.record.unknown.add(key)
                self.record.failures[key] = error.args[0]
                self._count(error)
                self._stop.wait(POLL_SECONDS)
                return
            self.record.acknowledged.add(key)
            self.record.newest[writer] = key[1]
            if not self._flat_out:
                self._cluster.pace.rest()

    def _count(self, error: Exception) -> None:
        self.record.errors[" ".join(str(part) for part in error.args)[:200]] += 1


@asynccontextmanager
async def writers_running(
    cluster: ClusterUnderTest, count: int = 4, *, flat_out: bool = False
) -> AsyncIterator[Writers]:
    """Writers that write while the block runs, and have stopped after it."""
    await cluster.on_writable(TABLES)
    writers = Writers(cluster, count, flat_out=flat_out)
    writers.start()
    try:
        await writers.wait_acknowledged(100)
        yield writers
    finally:
        with trio.CancelScope(shield=True):
            await writers.stop()


async def written_wholly(cluster: ClusterUnderTest, number: int, writers: Writers) -> set[WriteKey]:
    """A server's rows of these writers: none that nobody sent, and each transaction as a whole."""
    where = f"WHERE writer IN ({', '.join(map(str, writers.writers))})"
    written, keyless, totals = await cluster.run_on(
        number,
        [
            f"SELECT writer, number FROM demo.written {where}",
            f"SELECT writer, number FROM demo.keyless {where}",
            f"SELECT writer, transactions FROM demo.totals {where}",
        ],
    )
    present = {(row[0], row[1]) for row in written}
    invented = present - writers.record.acknowledged - writers.record.unknown
    assert not invented, f"node-{number} has {len(invented)} rows nobody sent: {sorted(invented)[:5]}"
    transactions = Counter(key for key in present if key[1] % writers.transaction_every == 0)
    assert Counter((row[0], row[1]) for row in keyless) == transactions, f"node-{number}: half transactions"
    assert dict(totals) == Counter(writer for writer, _ in transactions), f"node-{number}: totals differ"
    return present


async def assert_nothing_lost(cluster: ClusterUnderTest, writers: Writers) -> None:
    """Each server holds exactly the acknowledged writes, perhaps some unknown ones, each of them whole."""
    await cluster.wait_level()
    for node in cluster.numbers:
        lost = writers.record.acknowledged - await written_wholly(cluster, node, writers)
        assert not lost, f"node-{node} has lost {len(lost)} acknowledged writes: {sorted(lost)[:5]}"
