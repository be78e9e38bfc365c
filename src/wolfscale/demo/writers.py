"""The writers insert rows through the nodes' proxies, and record which writes were acknowledged and when.

Each writer runs in a thread and uses PyMySQL. The responses that this independent client saw are the
reference against which the servers are checked.
"""

import itertools
import threading
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

import pymysql
import pymysql.cursors
import trio

from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.plan import LOOPBACK

TABLE = "acknowledged"
CREATE_TABLE = (
    f"CREATE TABLE IF NOT EXISTS {TABLE} (writer INT NOT NULL, number INT NOT NULL, "
    "written_at DATETIME(6) NOT NULL DEFAULT NOW(6), note VARCHAR(64) NOT NULL, PRIMARY KEY (writer, number))"
)
_CONNECT_TIMEOUT_SECONDS = 2
# The proxy responds to a write that waits for a new leader long before this timeout.
_READ_TIMEOUT_SECONDS = 30
_RETRY_SECONDS = 0.02

type Client = pymysql.Connection[pymysql.cursors.Cursor]
WriteKey = tuple[int, int]
"""A write is identified by its writer and its number, which are both stored in its row."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Acknowledged:
    """An acknowledged write is one for which the client has received an OK.

    Attributes:
        key: the primary key of the row.
        port: the port of the proxy that handled the write.
        at: the time of the OK, on the monotonic clock.
    """

    key: WriteKey
    port: int
    at: float


@dataclass(slots=True)
class Record:
    """A record collects the responses that all writers of one run got; it is safe to read while they run.

    Attributes:
        acknowledged: the acknowledged writes, in order for each writer.
        unknown: the writes that were sent but never got an OK, so their rows may or may not exist.
        errors: the number of occurrences of each error message.
    """

    acknowledged: list[Acknowledged] = field(default_factory=list)
    unknown: set[WriteKey] = field(default_factory=set)
    errors: dict[str, int] = field(default_factory=dict)

    def keys(self) -> set[WriteKey]:
        """Return the keys of the acknowledged rows, which every server must have."""
        return {write.key for write in self.acknowledged}

    def longest_gap(self, since: float, until: float) -> float:
        """Return the longest time without an acknowledged write in an interval of the monotonic clock."""
        moments = sorted(write.at for write in list(self.acknowledged) if since <= write.at <= until)
        edges = [since, *moments, until]
        return max(later - earlier for earlier, later in itertools.pairwise(edges))

    def first_after(self, moment: float) -> float | None:
        """Return the time of the first acknowledged write after a moment, or None."""
        return min((write.at for write in list(self.acknowledged) if write.at > moment), default=None)


class Writers:
    """This class runs concurrent writers until it is stopped.

    Args:
        ports: the proxies' ports. Writer w starts at the w-th, and moves on when its connection breaks.
        count: the number of concurrent writers.
        first_writer: the number of the first writer, so that several runs can share the table.
    """

    def __init__(self, ports: Sequence[int], *, count: int = 6, first_writer: int = 1) -> None:
        self.record = Record()
        self._ports = tuple(ports)
        self._count = count
        self._first_writer = first_writer
        self._stop = threading.Event()
        self._ended = trio.Event()

    async def run(self) -> None:
        """Write until `stop` is called; cancellation stops the writers without waiting for them."""
        limiter = trio.CapacityLimiter(self._count)
        try:
            async with trio.open_nursery() as nursery:
                for offset in range(self._count):
                    nursery.start_soon(self._run_one, offset, limiter)
        finally:
            self._stop.set()
            self._ended.set()

    async def _run_one(self, offset: int, limiter: trio.CapacityLimiter) -> None:
        await trio.to_thread.run_sync(
            self._write_until_stopped, offset, abandon_on_cancel=True, limiter=limiter
        )

    def stop(self) -> None:
        """Ask every writer to stop after its current write."""
        self._stop.set()

    async def wait_ended(self) -> None:
        """Wait until all writers have stopped, after which the record is complete."""
        await self._ended.wait()

    async def wait_acknowledged(self, more: int, *, timeout_seconds: float = 60.0) -> bool:
        """Wait until this many more writes are acknowledged; return False on timeout."""
        wanted = len(self.record.acknowledged) + more
        with trio.move_on_after(timeout_seconds):
            # The writers are threads that must not be slowed down by waking a task at each write.
            while len(self.record.acknowledged) < wanted:
                await trio.sleep(_RETRY_SECONDS)
            return True
        return False

    def _write_until_stopped(self, offset: int) -> None:
        writer = self._first_writer + offset
        numbers = itertools.count(1)
        first = offset % len(self._ports)
        for port in itertools.cycle(self._ports[first:] + self._ports[:first]):
            if self._stop.is_set():
                return
            try:
                connection = connect(port, connect_timeout=_CONNECT_TIMEOUT_SECONDS)
            except pymysql.err.MySQLError as error:
                self._count_error(error)
                self._stop.wait(_RETRY_SECONDS)
                continue
            try:
                self._write_through(connection, port, writer, numbers)
            finally:
                # PyMySQL's close() would send a packet and raise on a connection that is gone already.
                connection._force_close()  # type: ignore[attr-defined]

    def _write_through(self, connection: Client, port: int, writer: int, numbers: Iterator[int]) -> None:
        """Write until stopped or until the connection breaks; no number is reused, even after an error."""
        with connection.cursor() as cursor:
            while not self._stop.is_set():
                number = next(numbers)
                try:
                    cursor.execute(
                        f"INSERT INTO {TABLE} (writer, number, note) VALUES (%s, %s, %s)",
                        (writer, number, f"writer {writer}, write {number}"),
                    )
                except pymysql.err.MySQLError as error:
                    self.record.unknown.add((writer, number))
                    self._count_error(error)
                    if isinstance(error, pymysql.err.InterfaceError) or not connection.open:
                        return
                    self._stop.wait(_RETRY_SECONDS)
                else:
                    self.record.acknowledged.append(
                        Acknowledged(key=(writer, number), port=port, at=time.monotonic())
                    )

    def _count_error(self, error: pymysql.err.MySQLError) -> None:
        code = error.args[0] if error.args else 0
        text = f"{code}: {error.args[-1]}" if error.args else type(error).__name__
        self.record.errors[text] = self.record.errors.get(text, 0) + 1


def connect(
    port: int,
    *,
    database: str | None = DATABASE,
    user: str = ACCOUNT,
    password: str = PASSWORD,
    connect_timeout: int = 10,
    read_timeout: int = _READ_TIMEOUT_SECONDS,
) -> Client:
    """Open an autocommit connection to a node's proxy, by default as the demo's account; this call blocks."""
    return pymysql.connect(
        host=LOOPBACK,
        port=port,
        # With TLS, PyMySQL loads all system certificates for each connection, which takes 0.1 s.
        ssl_disabled=True,
        user=user,
        password=password,
        database=database,
        autocommit=True,
        charset="utf8mb4",
        connect_timeout=connect_timeout,
        read_timeout=read_timeout,
        write_timeout=read_timeout,
    )
