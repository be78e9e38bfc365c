"""What a new connection costs, and what thousands of open ones do: clients that connect for each request."""

import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import trio

from bench.commits import children
from bench.report import made_by
from bench.servers import single_mariadb
from bench.sysbench import Endpoint
from wolfscale.demo.cluster import DemoCluster
from wolfscale.demo.conditions import level
from wolfscale.demo.plan import Settings
from wolfscale.demo.processes import resident_bytes
from wolfscale.mysql.client import Connection
from wolfscale.open_files import allow_open_files

BASE, LEADER, FOLLOWER = "single MariaDB", "leader's proxy", "follower's proxy"
WRITE = "UPDATE counted SET n = n + 1 WHERE id = 1"
REPEATS = 100
SESSIONS, BUSY, AT_ONCE = 10_000, 200, 50
READ = "SELECT n FROM counted WHERE id = 1"
CREATE = "CREATE OR REPLACE TABLE counted (id INT PRIMARY KEY, n INT)"


@dataclass
class Found:
    """What was measured.

    Attributes:
        milliseconds: of one client that connects and asks once, by what it asks and the system.
        sessions: what was seen of many open ones.
    """

    milliseconds: dict[tuple[str, str], list[float]] = field(default_factory=dict)
    sessions: dict[str, str] = field(default_factory=dict)


def settings(numbers: range) -> dict[int, Settings]:
    """Room for the sessions, all of which come from one address."""
    return {number: {"proxy": {"max_connections": 2 * SESSIONS}} for number in numbers}


def measure(endpoint: Endpoint, statement: str) -> float:
    """Milliseconds from connecting to the answer, the median of many clients in a row."""
    taken = []
    for _ in range(REPEATS):
        began = time.perf_counter()
        with endpoint.connect() as connection, connection.cursor() as cursor:
            cursor.execute(statement)
            taken.append(time.perf_counter() - began)
    return 1000 * statistics.median(taken)


def first_write(endpoint: Endpoint) -> float:
    """Milliseconds that a connection's first write takes longer than its second; the median of many."""
    longer = []
    for _ in range(REPEATS):
        with endpoint.connect() as connection, connection.cursor() as cursor:
            began = time.perf_counter()
            cursor.execute(WRITE)
            between = time.perf_counter()
            cursor.execute(WRITE)
            longer.append((between - began) - (time.perf_counter() - between))
    return 1000 * statistics.median(longer)


FIRST_WRITE = "the first write, more than the second"
WORK: dict[str, Callable[[Endpoint], float]] = {
    "connect and read": lambda at: measure(at, "SELECT 1"),
    "connect and write": lambda at: measure(at, WRITE),
    FIRST_WRITE: first_write,
}


def create_counted(endpoint: Endpoint) -> None:
    """Make the table that `WRITE` changes."""
    with endpoint.connect() as connection, connection.cursor() as cursor:
        cursor.execute(CREATE)
        cursor.execute("INSERT INTO counted VALUES (1, 0)")


async def connections(cluster: DemoCluster, directory: Path, *, rounds: int) -> Found:
    """Measure the three systems by turns, then the sessions of a follower."""
    found = Found()
    leader = await cluster.wait_writable()
    follower = next(number for number in cluster.numbers if number != leader)
    await cluster.on_writable(["CREATE DATABASE IF NOT EXISTS sbtest"])
    with single_mariadb(directory) as single:
        systems = [
            single.endpoint(BASE),
            Endpoint(name=LEADER, host="127.0.0.1", port=cluster.node(leader).mysql_port),
            Endpoint(name=FOLLOWER, host="127.0.0.1", port=cluster.node(follower).mysql_port),
        ]
        for endpoint in systems[:2]:
            create_counted(endpoint)
        for what, work in WORK.items():
            await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
            for _ in range(rounds):
                for endpoint in systems:
                    taken = await trio.to_thread.run_sync(work, endpoint)
                    found.milliseconds.setdefault((what, endpoint.name), []).append(taken)
                    print(f"{what}, {endpoint.name}: {taken:.2f} ms", flush=True)
    found.sessions = await _open_many(cluster, follower)
    return found


async def _open_many(cluster: DemoCluster, follower: int) -> dict[str, str]:
    """Open sessions that each read once; then some are busy while the others stay."""
    allow_open_files(SESSIONS + 1000)
    [worker] = [pid for pid in children(cluster.process_id(follower)) if _is_worker(pid)]
    opened: list[Connection] = []
    limit = trio.CapacityLimiter(AT_ONCE)
    files = _open_files(worker)
    before, began = resident_bytes(worker), time.perf_counter()

    async def open_one() -> None:
        async with limit:
            port = cluster.node(follower).mysql_port
            connection = await Connection.connect(
                user="app", password="secret", host="127.0.0.1", port=port, database="sbtest"
            )
            opened.append(connection)
            await connection.query(READ)

    async def read(connection: Connection, waits: list[float]) -> None:
        for _ in range(REPEATS):
            asked = time.perf_counter()
            await connection.query(READ)
            waits.append(time.perf_counter() - asked)

    try:
        async with trio.open_nursery() as nursery:
            for _ in range(SESSIONS):
                nursery.start_soon(open_one)
        seconds = time.perf_counter() - began
        held = _open_files(worker) - files - len(opened)
        waits: list[float] = []
        busy_since = time.perf_counter()
        async with trio.open_nursery() as nursery:
            for connection in opened[:BUSY]:
                nursery.start_soon(read, connection, waits)
        rate = len(waits) / (time.perf_counter() - busy_since)
        each = (resident_bytes(worker) - before) / len(opened)
        return {
            "opened in a second": f"{len(opened) / seconds:,.0f}",
            "memory of the proxy for each": f"{each / 1024:.0f} KiB",
            "connections to MariaDB that they hold": f"{held:,}",
            f"reads in a second by {BUSY} of them": f"{rate:,.0f}",
        }
    finally:
        for connection in opened:
            await connection.aclose_forcefully()


def _open_files(pid: int) -> int:
    return len(list(Path(f"/proc/{pid}/fd").iterdir()))


def _is_worker(pid: int) -> bool:
    return b"wolfscale.app.proxies.worker" in Path(f"/proc/{pid}/cmdline").read_bytes()


def section(found: Found, rounds: int) -> str:
    """The report's section."""
    lines = ["## New and open connections", ""]
    lines += made_by(f"--only connections --rounds {rounds}", rounds)
    lines += [
        f"A client without TLS connects, asks once, and leaves; {REPEATS} times in a row.",
        "",
        f"| milliseconds | {BASE} | {LEADER} | {FOLLOWER} | ratios |",
        "|---|--:|--:|--:|--:|",
    ]
    for what in WORK:
        base, *ours = (statistics.median(found.milliseconds[what, name]) for name in (BASE, LEADER, FOLLOWER))
        ratios = "" if what == FIRST_WRITE else " / ".join(f"{value / base:.1f}" for value in ours)
        lines.append(f"| {what} | {base:.2f} | {ours[0]:.2f} | {ours[1]:.2f} | {ratios} |")
    lines += ["", f"| {SESSIONS:,} sessions through a follower's proxy | |", "|---|--:|"]
    lines += [f"| {what} | {value} |" for what, value in found.sessions.items()]
    return "\n".join(lines) + "\n"
