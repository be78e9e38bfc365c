"""A point select, a transaction and a commit each take no more than so many bytecodes in each process.

Heartbeats and chunked responses add to single operations. So a count is the lower quartile of a round, and
a round that exceeds a limit is repeated: only a longer path exceeds it always. `pytest -s` shows the counts.
"""

import itertools
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from math import inf

import pytest
import trio

from tests.support.cluster.bytecodes import count_bytecodes, counter_of
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.differential.client import Client
from tests.support.proxy.raw_client import OLD_CLIENT
from tests.support.waiting import TIMEOUT
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.cluster import Part
from wolfscale.demo.plan import LOOPBACK
from wolfscale.mysql.client import Connection

pytestmark = pytest.mark.cluster

OWN_CLUSTER = True
SETTINGS = {
    "proxy": {"workers": 1, "read_wait_ms": 5000},
    "cluster": {"verify_percent": 0, "heartbeat_interval_ms": 1000, "election_timeout_ms": 5000},
}
PROCESSES = ("follower's worker", "leader's worker", "leader's node", "follower's node")
LIMITS = {
    # Commits come first, since nodes renew their read leases for some seconds after a read.
    "commit": (3_800, 600, 10_500, 4_000),
    "commit beside a reader": (6_300, 600, 10_800, 5_900),
    "commit, then a read of its row": (8_100, 600, 15_500, 14_000),
    "writing transaction": (23_000, 4_300, None, None),
    "reading transaction": (23_500, 1_500, None, None),
    "point select": (1_400, None, None, None),
    "prepared point select": (1_480, None, None, None),
    "point select on the leader": (None, 1_380, None, None),
}
"""Each row has the limits of `PROCESSES`, up to 15 % above a worker's count and 20 % above a node's.

In a transaction the leader's worker has more room, since responses to deferred commands may arrive apart.
"""
OPERATIONS = 16


@dataclass(frozen=True, kw_only=True)
class Work:
    statements: tuple[str, ...]
    binary: bool = False
    on_leader: bool = False


READ = "SELECT n FROM resting WHERE id = 1"
BUSY_READ, WRITE = "SELECT n FROM busy WHERE id = 1", "UPDATE busy SET n = n + 1 WHERE id = 1"
WORK = {
    "point select": Work(statements=(READ,)),
    "prepared point select": Work(statements=(READ,), binary=True),
    "point select on the leader": Work(statements=(READ,), on_leader=True),
    "reading transaction": Work(statements=("BEGIN", *[READ] * 5, "COMMIT")),
    # After a first read, the time since the table's last change would decide whether it is split.
    "writing transaction": Work(statements=("BEGIN", WRITE, BUSY_READ, BUSY_READ, WRITE, WRITE, "COMMIT")),
    "commit": Work(statements=(WRITE,)),
    "commit beside a reader": Work(statements=(WRITE, READ)),
    "commit, then a read of its row": Work(statements=(WRITE, BUSY_READ)),
}


@pytest.fixture(scope="module")
def counting() -> Iterator[ClusterUnderTest]:
    cluster = ClusterUnderTest(settings=SETTINGS)
    cluster.patch = partial(count_bytecodes, cluster.plan.directory)
    table = "CREATE OR REPLACE TABLE demo.{} (id INT PRIMARY KEY, n INT) SELECT 1 id, 0 n"
    try:
        trio.run(cluster.start)
        trio.run(cluster.on_writable, [table.format("resting"), table.format("busy")])
        trio.run(cluster.wait_level)
        yield cluster
    finally:
        trio.run(cluster.stop)
    cluster.remove_files()


def counters_of(cluster: ClusterUnderTest, leader: int, follower: int) -> dict[str, list[memoryview]]:
    """Return the counters of `PROCESSES`; those of a node's other children stay at 0."""
    counters = {}
    for role, number in (("leader", leader), ("follower", follower)):
        node = cluster.process_id(number)
        children = set(cluster.process_ids(number, Part.NODE)) - {node}
        for part, pids in (("node", {node}), ("worker", children)):
            counters[f"{role}'s {part}"] = [counter_of(cluster.plan.directory, pid) for pid in pids]
    return counters


def totals(counters: dict[str, list[memoryview]]) -> dict[str, int]:
    return {process: sum(counter[0] for counter in own) for process, own in counters.items()}


async def relayed_statements(client: Client) -> int:
    status = await client.connection.query("SHOW WOLFSCALE STATUS")
    return int(dict(status.rows)["Wolfscale_relayed_statements"])


async def one_round(client: Client, work: Work, counters: dict[str, list[memoryview]]) -> dict[str, int]:
    """Return the count of each process that has worked, or nothing if a task has run many statements."""
    before = await relayed_statements(client)
    readings = [totals(counters)]
    for _ in range(OPERATIONS):
        for sql in work.statements:
            [result] = await client.run(sql, binary=work.binary)
            assert not result.errno, result
        readings.append(totals(counters))
    if OPERATIONS * len(work.statements) - (await relayed_statements(client) - before) > OPERATIONS // 4:
        return {}
    counts = {}
    for process in counters:
        each = sorted(new[process] - old[process] for old, new in itertools.pairwise(readings))
        if any(each):
            counts[process] = each[OPERATIONS // 4]
    return counts


@pytest.mark.parametrize("name", LIMITS)
async def test_operation_stays_within_its_bytecodes(counting: ClusterUnderTest, name: str) -> None:
    leader = await counting.wait_writable()
    follower, work = counting.followers(leader)[0], WORK[name]
    counters = counters_of(counting, leader, follower)
    unmet = {process: limit for process, limit in zip(PROCESSES, LIMITS[name], strict=True) if limit}
    async with await Connection.connect(
        user=ACCOUNT,
        password=PASSWORD,
        host=LOOPBACK,
        port=counting.node(leader if work.on_leader else follower).mysql_port,
        database=DATABASE,
        capabilities=OLD_CLIENT,
    ) as connection:
        client = Client(connection)
        await one_round(client, work, counters)  # This fills the caches.
        deadline = trio.current_time() + TIMEOUT
        while unmet and trio.current_time() < deadline:
            counts = await one_round(client, work, counters)
            shown = (f"{process} {counts.get(process)} of {limit}" for process, limit in unmet.items())
            print(f"\n{name}:", ", ".join(shown) if counts else "the session's task has run", end="")
            unmet = {process: limit for process, limit in unmet.items() if counts.get(process, inf) > limit}
    assert not unmet
