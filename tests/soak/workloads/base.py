"""All workloads share their threads, their logins, and the rules for which errors a client may get."""

import random
import threading
import time
import traceback
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field

import pymysql
import trio

from tests.network import network_history
from tests.soak.cluster import SoakCluster
from tests.soak.freshness import Silence
from tests.soak.timeline import Timeline
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import status
from tests.support.mariadb import ScratchMariaDB
from tests.support.waiting import PATIENCE, until
from wolfscale.demo.servers import query_server

NOT_RUN = network_history.NOT_RUN | {1020, 1043, 1205, 2003}
"""docs/errors.md, or MariaDB's manual, says of these errors that the transaction did not commit."""
IN_DOUBT = network_history.IN_DOUBT | {1317, 1927}
"""After these the client does not know."""
DISK_FULL = {3, 1005, 1021, 1026, 1030, 1114}
"""MariaDB has these errors for a full disk, beside others that name the cause in their message."""
RETRY_SECONDS = 0.3
STEPS_A_LOGIN = 15


class Excuse:
    """An excuse holds during each fault of some kind, and for a while afterwards."""

    def __init__(self, aftermath_seconds: float) -> None:
        self._aftermath_seconds = aftermath_seconds
        self._faults = 0
        self._until = 0.0

    def __enter__(self) -> None:
        self._faults += 1

    def __exit__(self, *_: object) -> None:
        self._until = time.monotonic() + self._aftermath_seconds
        self._faults -= 1

    def __bool__(self) -> bool:
        return self._faults > 0 or time.monotonic() < self._until


@dataclass(slots=True, kw_only=True)
class Stage:
    """The workloads and faults of a run share this.

    Attributes:
        oracle: This plain MariaDB gets the acknowledged DDL and account statements.
        full_disk: This holds while a client may get the errors of a full disk.
        silence: This holds while a node may not reach a leader that lives.
        silences: These are the freezes and partitions so far, oldest first.
    """

    cluster: SoakCluster
    timeline: Timeline
    oracle: ScratchMariaDB
    full_disk: Excuse = field(default_factory=lambda: Excuse(PATIENCE))
    silence: Excuse = field(default_factory=lambda: Excuse(10))
    silences: list[Silence] = field(default_factory=list)

    @contextmanager
    def silencing(self, node: int, *, is_freeze: bool) -> Iterator[None]:
        """Record that a node is frozen or partitioned during the block."""
        self.silences.append(silence := Silence(began=time.time(), node=node, is_freeze=is_freeze))
        with self.silence:
            yield
        silence.ended = time.time()

    def term_of(self, client: Client) -> str:
        """Return the term of the client's node, or "" if it may reach no leader."""
        has_leader = status(client, "writable") == "ON" and not self.silence
        return status(client, "term") if has_leader else ""

    def is_excused(self, error: Sequence) -> bool:
        """Return whether the faults can explain an error, which is given as its number and message."""
        if error[0] == 1105 and "as a cluster read needs" in str(error):
            return bool(self.silence)
        is_for_space = error[0] in DISK_FULL or "No space left" in str(error)
        return error[0] in NOT_RUN | IN_DOUBT or (is_for_space and bool(self.full_disk))

    def judge(self, source: str, error: Sequence, where: str = "") -> None:
        """Put a client's error on the timeline, as a problem unless it is excused."""
        if self.is_excused(error):
            self.timeline.note(source, f"{error}{where}")
        else:
            self.timeline.problem(f"{source} got an error without a cause{where}: {error}")


class Ledger:
    """A ledger records what clients were told of writes that each leave one key in a table."""

    def __init__(self) -> None:
        self.acknowledged: dict[int, float] = {}
        """This maps each acknowledged key to the time of its OK."""
        self.began: dict[int, float] = {}
        self._in_doubt: set[int] = set()
        self._keys = iter(range(1, 1 << 31))

    @contextmanager
    def writing(self) -> Iterator[int]:
        """Yield a new key, and record how the block that writes it ends."""
        key = next(self._keys)
        self.began[key] = time.time()
        try:
            yield key
        except pymysql.MySQLError as error:
            if error.args[0] not in NOT_RUN:
                self._in_doubt.add(key)
            raise
        self.acknowledged[key] = time.time()

    def check(self, found: Iterable[tuple[int]]) -> None:
        """Assert that a table has each acknowledged key, none that was refused, and none twice."""
        counts = Counter(key for (key,) in found)
        assert not (lost := self.acknowledged.keys() - counts.keys()), f"acknowledged and lost: {lost}"
        assert not (twice := [key for key, count in counts.items() if count > 1]), f"written twice: {twice}"
        invented = counts.keys() - self.acknowledged.keys() - self._in_doubt
        assert not invented, f"written, but reported as not run: {invented}"


class Workload:
    """A workload lasts for one round. Its clients move from node to node, and outlast excused errors.

    Attributes:
        SCHEMA: These statements make the workload's tables anew.
        DATABASE: The clients log in to this database.
        CAPABILITIES: The clients ask for these capability flags too.
        CLIENTS: This many clients run at once.
        PAUSE_SECONDS: A client rests for this long between two steps, on average.
    """

    SCHEMA: Sequence[str] = ()
    DATABASE = "demo"
    CAPABILITIES = 0
    CLIENTS = 1
    PAUSE_SECONDS = 0.3

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        self.stage = stage
        self.name = type(self).__name__.lower()
        self.stopping = threading.Event()
        self._chance = chance
        self._steps = [0] * self.CLIENTS

    async def prepare(self) -> None:
        """Make the tables; no fault is under way."""
        await self.stage.cluster.on_writable(self.SCHEMA)

    def step(self, client: Client, chance: random.Random) -> None:
        """Run one transaction or statement, and assert what can be known of its result at once."""
        raise NotImplementedError

    async def check(self, leader: int) -> None:
        """Check the history against the leader's server; the clients have stopped."""

    def is_unfinished(self) -> bool:
        """Return whether a client must go on although the round is over."""
        return False

    def summary(self) -> str:
        """Say how much was done."""
        return f"{self.name} {sum(self._steps)}"

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run the clients during the block."""
        threads = [
            threading.Thread(target=self._work, args=(place, self._chance.getrandbits(64)), daemon=True)
            for place in range(self.CLIENTS)
        ]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            self.stopping.set()
        await until(lambda: not any(thread.is_alive() for thread in threads), f"{self.name} to stop")

    async def wait_served(self) -> None:
        """Wait until each client has finished another step."""
        before = list(self._steps)
        await until(
            lambda: self.stage.timeline.problems or all(map(int.__gt__, self._steps, before)),
            f"{self.name} to be served",
            seconds=2 * PATIENCE,
            every=0.1,
        )

    async def rows_on(self, number: int, sql: str) -> tuple:
        """Return a query's rows on a member's own server."""
        return await self.stage.cluster.query(number, sql, self.DATABASE)

    def _goes_on(self) -> bool:
        return not self.stopping.is_set() or (self.is_unfinished() and not self.stage.timeline.problems)

    def _work(self, place: int, seed: int) -> None:
        chance, stage = random.Random(seed), self.stage
        while self._goes_on():
            number = self._entrance(place, chance)
            try:
                self._work_through(number, place, chance)
            except pymysql.MySQLError as error:
                stage.judge(self.name, error.args, f" through node-{number}")
                time.sleep(RETRY_SECONDS)
            except Exception:
                stage.timeline.problem(f"{self.name} through node-{number}: {traceback.format_exc()}")
                return

    def _entrance(self, place: int, chance: random.Random) -> int:
        return chance.choice(self.stage.cluster.shape.entrances)

    def _work_through(self, number: int, place: int, chance: random.Random) -> None:
        client = self.stage.cluster.clients.connect(
            number, database=self.DATABASE, client_flag=self.CAPABILITIES, read_timeout=int(3 * PATIENCE)
        )
        try:
            self._use(client, number, place, chance)
        finally:
            client._force_close()  # PyMySQL's close() raises on a connection that is gone already

    def _use(self, client: Client, number: int, place: int, chance: random.Random) -> None:
        for _ in range(STEPS_A_LOGIN):
            if not self._goes_on():
                return
            self.step(client, chance)
            self._steps[place] += 1
            self.stopping.wait(2 * self.PAUSE_SECONDS * chance.random())


async def in_thread(function, *arguments):
    """Run a blocking function, which a failure elsewhere does not wait for."""
    return await trio.to_thread.run_sync(function, *arguments, abandon_on_cancel=True)


async def run_on_plain(server: ScratchMariaDB, statements: Sequence[str]) -> list[tuple]:
    """Run statements on a server outside the cluster, and return the rows of each."""
    return await query_server((server.socket_path, "root", ""), statements)
