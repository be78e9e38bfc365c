"""A follower checkpoints each DDL statement, and tells its peers only as often as the leader needs it."""

import os
from collections import Counter
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from functools import partial
from pathlib import Path

import pytest
import trio

from tests.support.cluster.commands import run
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until, until_equal
from wolfscale.mysql.client import Connection
from wolfscale.node import Node
from wolfscale.proxy.delays import FOR_FOLLOWERS
from wolfscale.replication.binlog_server.dump import Gate
from wolfscale.replication.capture.throttler import MAX_UNCHECKPOINTED, REPORT_ENTRIES
from wolfscale.replication.mariadb import filesystem
from wolfscale.replication.recovery import node_record

pytestmark = pytest.mark.cluster

OWN_CLUSTER = True
# With this limit, a busy machine makes no ALTER statement wait.
SETTINGS = {"cluster": {"verify_percent": 0, "flow_control_lag_ms": 60_000}}

_work: ContextVar[list[str] | None] = ContextVar("work", default=None)


def record_work(directory: Path) -> None:
    """Make a node write a line for each marker, which names its syncs, writes of the record and notices."""
    enter, leave, work = Gate.enter, Gate.leave, []

    def noting(name: str, function: Callable[..., object]) -> Callable[..., object]:
        def noted(*arguments: object) -> object:
            if (names := _work.get()) is not None:
                names.append(name)
            return function(*arguments)

        return noted

    # The gate's calls have tasks of their own, so periodic work is left out.
    async def entering(gate: Gate, *arguments: object) -> None:
        _work.set(work)
        await enter(gate, *arguments)

    async def leaving(gate: Gate) -> None:
        _work.set(work)
        await leave(gate)
        with (directory / f"work-{os.getpid()}").open("a") as file:
            file.write(" ".join(work) + "\n")
        work.clear()

    Gate.enter, Gate.leave = entering, leaving
    Node.publish = noting("notice", Node.publish)
    node_record._write = noting("record", node_record._write)
    filesystem.sync_file_system_now = noting("sync", filesystem.sync_file_system_now)


@pytest.fixture(scope="module")
def recording() -> Iterator[ClusterUnderTest]:
    cluster = ClusterUnderTest(settings=SETTINGS)
    cluster.patch = partial(record_work, cluster.plan.directory)
    try:
        trio.run(cluster.start)
        yield cluster
    finally:
        trio.run(cluster.stop)
    cluster.remove_files()


class Markers:
    """These are the markers that a follower clears from now on."""

    def __init__(self, cluster: ClusterUnderTest, follower: int) -> None:
        self._path = cluster.plan.directory / f"work-{cluster.process_id(follower)}"
        self._path.write_text("")

    async def wait(self, count: int) -> list[Counter[str]]:
        """Wait for this many markers, and return the work for each."""
        await until(lambda: self._path.read_text().count("\n") >= count, f"{count} markers")
        return [Counter(line.split()) for line in self._path.read_text().splitlines()[:count]]


async def at_rest(cluster: ClusterUnderTest) -> tuple[int, int]:
    """Return the leader and a follower that has no marker left."""
    leader = await cluster.wait_writable()
    follower = cluster.followers(leader)[0]
    # No transaction is sent while a marker is open.
    await run(
        cluster, leader, ["CREATE OR REPLACE TABLE resting (id SERIAL)", "INSERT INTO resting VALUES ()"]
    )
    await cluster.wait_level()
    return leader, follower


async def test_follower_syncs_for_each_statement_and_shares_its_notices(recording: ClusterUnderTest) -> None:
    leader, follower = await at_rest(recording)
    markers = Markers(recording, follower)
    statements = [f"CREATE TABLE made_{number} (id SERIAL)" for number in range(MAX_UNCHECKPOINTED)]
    await run(recording, leader, statements)
    work = await markers.wait(len(statements))

    assert {each["sync"] for each in work} == {1}
    assert max(each["record"] for each in work) == 2
    notices = [each["notice"] for each in work]
    # Heartbeat rows are entries too.
    assert sum(notices) <= 2 * len(statements) // REPORT_ENTRIES
    assert all(
        any(notices[start : start + REPORT_ENTRIES]) for start in range(len(notices) - REPORT_ENTRIES + 1)
    )


async def test_follower_reports_each_statement_while_alters_wait(recording: ClusterUnderTest) -> None:
    leader, follower = await at_rest(recording)
    markers = Markers(recording, follower)
    for number in recording.followers(leader):
        await recording.query(number, "STOP SLAVE SQL_THREAD")
    statements = [f"CREATE TABLE early_{number} (id SERIAL)" for number in range(3)]
    # The binlog then shows that the statement has run for an hour.
    long_ddl = ["SET timestamp = UNIX_TIMESTAMP() - 3600", "CREATE TABLE late (id SERIAL)"]
    await run(recording, leader, [*statements, *long_ddl])

    async def state_of(client: Connection) -> str:
        [rows] = await run(recording, follower, ["SHOW FULL PROCESSLIST"])
        return next(row[6] for row in rows if row[0] == client.connection_id)

    async with await recording.clients.open(follower) as client, trio.open_nursery() as nursery:
        nursery.start_soon(client.query, "ALTER TABLE resting ADD n INT")
        await until_equal(partial(state_of, client), FOR_FOLLOWERS)
        await recording.query(follower, "START SLAVE")
        assert [each["notice"] for each in await markers.wait(len(statements))] == [1] * len(statements)
    for number in recording.followers(leader):
        await recording.query(number, "START SLAVE")
