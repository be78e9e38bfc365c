"""All workloads share their threads, their logins, and the rules for which errors a client may get."""

import random
import threading
import time
import traceback
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass

import pymysql
import trio

from tests.soak.attempts import last_attempt
from tests.soak.availability import Availability
from tests.soak.cluster import SoakCluster
from tests.soak.excuses import NOT_RUN, Risks
from tests.soak.injections import Harm, Injection, Injections, Period
from tests.soak.timeline import Timeline
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import status
from tests.support.mariadb import ScratchMariaDB
from tests.support.waiting import TIMEOUT, until
from wolfscale.demo.servers import query_server

RETRY_SECONDS = 0.3
STEPS_A_LOGIN = 15


@dataclass(slots=True, kw_only=True)
class Stage:
    """The workloads and faults of a run share this.

    Attributes:
        oracle: This plain MariaDB gets the acknowledged DDL and account statements.
        is_catching_up: The heavy workloads rest, since a busy machine's followers would never be current.
    """

    cluster: SoakCluster
    timeline: Timeline
    oracle: ScratchMariaDB
    faults: Injections
    availability: Availability
    is_catching_up: bool = False

    @contextmanager
    def injecting(self, kind: str, harm: Harm, *nodes: int) -> Iterator[Injection]:
        """Record that a fault hits these nodes during the block."""
        yield (fault := self.faults.add(kind, harm, *nodes, at=time.time()))
        fault.lifted = time.time()

    async def expect(self, condition: Callable, what: str) -> bool:
        """Return whether a condition comes true in time; if not, that is a finding."""
        with trio.move_on_after(TIMEOUT):
            return await until(condition, seconds=2 * TIMEOUT, every=0.3)
        self.timeline.finding(f"waited {TIMEOUT:.0f} s in vain until {what}")
        return False

    def term_of(self, client: Client, since: float) -> str:
        """Return the term of the client's node, or "" if a fault may have kept it from the leader."""
        is_writable, term = status(client, "writable") == "ON", status(client, "term")
        node, period = last_attempt().node, Period(began=since)
        causes = self.faults.on_leader(period) or self.faults.on(node, period)
        is_leaderless = not is_writable and (causes or self.faults.stalled_seconds(period, node))
        return "" if is_leaderless or self.faults.cutting_off(node, period) else term

    def may_have_old_accounts(self, client: Client, term: str, since: float, *, refuses_login: bool) -> bool:
        """Return whether a node may have gone by outdated accounts, given its `term_of` at that time.

        A node that reaches no leader admits nobody by them, but its MariaDB still refuses a login.
        """
        has_kept_leader = term and term == self.term_of(client, since)
        is_released = self.faults.may_read_old_rows(last_attempt().node, Period(began=since))
        return not has_kept_leader and (refuses_login or is_released)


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

    def check_count(self, found: int) -> None:
        """Assert the same of writes that have left no key, but have each added one to a sum."""
        least, most = len(self.acknowledged), len(self.acknowledged) + len(self._in_doubt)
        assert least <= found <= most, f"{found} writes are there, and {least} to {most} must be"


class Workload:
    """A workload lasts for one round. Its clients move from node to node, and outlast excused errors.

    Attributes:
        SCHEMA: These statements make the workload's tables anew.
        DATABASE: The clients log in to this database.
        CAPABILITIES: The clients ask for these capability flags too.
        USES_TLS: The clients take TLS if PyMySQL does so by default.
        CLIENTS: This many clients run at once.
        PAUSE_SECONDS: A client rests for this long between two steps, on average.
        IS_HEAVY: Its steps keep a follower busy for long.
        RISKS: Its statements may get these errors, although no fault has hit their node.
    """

    SCHEMA: Sequence[str] = ()
    DATABASE = "demo"
    CAPABILITIES = 0
    USES_TLS = True
    CLIENTS = 1
    PAUSE_SECONDS = 0.3
    IS_HEAVY = False
    RISKS = Risks()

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
            lambda: self.stage.timeline.problems or all(map(int.__gt__, self._steps, before, strict=False)),
            f"{self.name} to be served",
            seconds=2 * TIMEOUT,
            every=0.1,
        )

    async def rows_on(self, number: int, sql: str) -> tuple:
        """Return a query's rows on a member's own server."""
        return await self.stage.cluster.query(number, sql, self.DATABASE)

    def judge(self, error: Exception) -> None:
        """Hand the error of this thread's last attempt to the judge."""
        self.stage.availability.on_error(self.name, error.args, last_attempt(), self.RISKS)

    def _goes_on(self) -> bool:
        return not self.stopping.is_set() or (self.is_unfinished() and not self.stage.timeline.problems)

    def _work(self, place: int, seed: int) -> None:
        chance, stage = random.Random(seed), self.stage
        while self._goes_on():
            number = self._entrance(place, chance)
            try:
                self._work_through(number, place, chance)
            except pymysql.MySQLError as error:
                self.judge(error)
                time.sleep(RETRY_SECONDS)
            except Exception:
                stage.timeline.problem(f"{self.name} through node-{number}: {traceback.format_exc()}")
                return

    def _entrance(self, place: int, chance: random.Random) -> int:
        return chance.choice(self.stage.cluster.shape.entrances)

    def _work_through(self, number: int, place: int, chance: random.Random) -> None:
        client = self.stage.cluster.clients.connect(
            number,
            database=self.DATABASE,
            client_flag=self.CAPABILITIES,
            read_timeout=int(3 * TIMEOUT),
            ssl_disabled=not self.USES_TLS,
        )
        try:
            self._use(client, number, place, chance)
        finally:
            client._force_close()  # PyMySQL's close() raises on a connection that is gone already

    def _use(self, client: Client, number: int, place: int, chance: random.Random) -> None:
        for _ in range(STEPS_A_LOGIN):
            if not self._goes_on():
                return
            if not (self.IS_HEAVY and self.stage.is_catching_up):
                self.step(client, chance)
                self._steps[place] += 1
            self.stopping.wait(2 * self.PAUSE_SECONDS * chance.random())


async def in_thread(function, *arguments):
    """Run a blocking function, which a failure elsewhere does not wait for."""
    return await trio.to_thread.run_sync(function, *arguments, abandon_on_cancel=True)


async def run_on_plain(server: ScratchMariaDB, statements: Sequence[str]) -> list[tuple]:
    """Run statements on a server outside the cluster, and return the rows of each."""
    return await query_server((server.socket_path, "root", ""), statements)
