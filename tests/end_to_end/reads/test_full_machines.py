"""Reads and commits on machines that count as full, whatever their processors do."""

from contextlib import AsyncExitStack, asynccontextmanager

import pytest
import trio

from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until, until_equal
from wolfscale.host import processors
from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.execution import freshness
from wolfscale.proxy.relay import turns
from wolfscale.proxy.relay.relayed_session import QUEUED

pytestmark = pytest.mark.cluster

OWN_CLUSTER = True
SETTINGS = {"proxy": {"workers": 1, "read_wait_ms": 20}, "cluster": {"verify_percent": 0}}
WAIT = "SELECT @@GLOBAL.binlog_commit_wait_count, @@GLOBAL.binlog_commit_wait_usec"
DEFAULT_WAIT = (0, 100_000)
SLOW = "SELECT n, BENCHMARK(20000, MD5(n)) FROM {} WHERE id = 1"


def fill_machine():
    processors.ProcessorMeter.sample = lambda _: processors.Use(cores=1, own=1, room=0)


def fill_machine_and_wait_for_ever():
    fill_machine()
    turns.TURN_SECONDS = turns.MAX_QUEUE_SECONDS = freshness.RELAYED_WAIT_SECONDS = 3600
    turns.QUICK_SECONDS = 0


def running(patch, settings):
    cluster = ClusterUnderTest(settings=settings)
    cluster.patch = patch
    tables = [
        f"CREATE TABLE demo.{name} (id INT PRIMARY KEY, n INT) SELECT seq id, 0 n FROM demo.seq_1_to_9"
        for name in "ab"
    ]
    try:
        trio.run(cluster.start)
        trio.run(cluster.on_writable, tables)
        trio.run(cluster.wait_level)
        yield cluster
    finally:
        trio.run(cluster.stop)
    cluster.remove_files()


@pytest.fixture(scope="module")
def full():
    yield from running(fill_machine, SETTINGS)


@pytest.fixture(scope="module")
def patient():
    """Only an event ends a wait in this cluster's relays, and its operator has switched gathering off."""
    proxy = {"workers": 1, "read_wait_ms": 3_600_000}
    database = {"options": ["--binlog-commit-wait-count=0"]}
    yield from running(fill_machine_and_wait_for_ever, {**SETTINGS, "proxy": proxy, "database": database})


@asynccontextmanager
async def clients(cluster, number, count):
    """Yield clients for which the relay handles both slow reads."""
    async with AsyncExitStack() as stack:
        opened = [await stack.enter_async_context(await cluster.clients.open(number)) for _ in range(count)]
        for client in opened:
            for table in "abab":
                await client.query(SLOW.format(table))
        yield opened


@asynccontextmanager
async def locked(cluster, number, table, mode):
    """Lock a table on one server, unknown to its node."""
    with await cluster.admin(number) as admin:
        admin.query(f"LOCK TABLES demo.{table} {mode}")
        yield


async def shown(observer, client):
    rows = (await observer.query("SHOW WOLFSCALE SESSIONS")).mappings()
    return next((row["State"], row["Info"]) for row in rows if row["Id"] == str(client.connection_id))


async def count_blocked(cluster, number):
    sql = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'SELECT n, %' AND state LIKE '%lock%'"
    return len(await cluster.query(number, sql))


async def count_fallbacks(client):
    return int(dict((await client.query("SHOW WOLFSCALE STATUS")).rows)["Wolfscale_stale_reads"])


async def is_killed(client, sql):
    with pytest.raises(ServerError) as raised:
        await client.query(sql)
    assert raised.value.errno == 1317


async def test_read_behind_a_replica_that_stands_still_goes_to_a_full_leader(full):
    leader = await full.wait_writable()
    follower = full.followers(leader)[0]
    async with clients(full, leader, 1) as [writer], clients(full, follower, 1) as [reader]:
        async with locked(full, follower, "a", "READ"):
            before = await count_fallbacks(reader)
            for n in range(1, 4):
                await writer.query(f"UPDATE a SET n = {n} WHERE id = 1")
                assert (await reader.query(SLOW.format("a"))).value == str(n)
            assert await count_fallbacks(reader) == before + 3
        await full.wait_level()


async def test_reads_that_wait_for_a_lock_keep_no_other_read_waiting(full):
    follower = full.followers(await full.wait_writable())[0]
    async with (
        clients(full, follower, 21) as [other, *blocked],
        trio.open_nursery() as nursery,
        locked(full, follower, "a", "WRITE"),
    ):
        for client in blocked:
            nursery.start_soon(client.query, SLOW.format("a"))
        assert (await other.query(SLOW.format("b"))).value == "0"
        await until_equal(lambda: count_blocked(full, follower), len(blocked))


async def test_kill_reaches_a_read_that_waits_for_its_turn(patient):
    follower = patient.followers(await patient.wait_writable())[0]
    async with clients(patient, follower, 3) as [first, victim, killer], trio.open_nursery() as nursery:
        async with locked(patient, follower, "a", "WRITE"), trio.open_nursery() as killed:
            nursery.start_soon(first.query, SLOW.format("a"))
            await until_equal(lambda: count_blocked(patient, follower), 1)
            killed.start_soon(is_killed, victim, SLOW.format("a"))
            await until_equal(lambda: shown(killer, victim), (QUEUED, SLOW.format("a")))
            await killer.query(f"KILL QUERY {victim.connection_id}")
        assert (await victim.query(SLOW.format("b"))).value == "0"


async def test_kill_reaches_a_read_that_waits_for_the_replica_in_the_relay(patient):
    leader = await patient.wait_writable()
    follower = patient.followers(leader)[0]
    async with clients(patient, leader, 1) as [writer], clients(patient, follower, 2) as [victim, killer]:
        for n in range(1, 4):  # The first wait is the task's, which learns the read's tables.
            async with locked(patient, follower, "a", "READ"), trio.open_nursery() as killed:
                await writer.query(f"UPDATE a SET n = {n} WHERE id = 1")
                killed.start_soon(is_killed, victim, SLOW.format("a"))
                await until_equal(lambda: shown(killer, victim), (freshness.CATCHING_UP, SLOW.format("a")))
                await killer.query(f"KILL QUERY {victim.connection_id}")
            assert (await victim.query(SLOW.format("a"))).value == str(n)


@asynccontextmanager
async def writing(cluster, number, count):
    """Let so many clients commit without a pause, each to its own row."""
    is_over = trio.Event()

    async def write(row):
        async with await cluster.clients.open(number) as client:
            while not is_over.is_set():
                await client.query(f"UPDATE b SET n = n + 1 WHERE id = {row}")

    async with trio.open_nursery() as nursery:
        for row in range(2, 2 + count):
            nursery.start_soon(write, row)
        yield
        is_over.set()


async def wait_of(cluster, number):
    return tuple(map(int, (await cluster.query(number, WAIT))[0]))


async def until_gathering(cluster, number):
    async def gathers():
        return (await wait_of(cluster, number))[0] > 1

    await until(gathers)


async def until_more_commits(cluster, number, check):
    async def committed():
        await check()
        return int((await cluster.query(number, "SELECT SUM(n) FROM demo.b"))[0][0])

    enough = await committed() + 300

    async def has_enough():
        return await committed() >= enough

    await until(has_enough)


async def test_leader_gathers_commits_of_several_writers_and_not_of_one(full):
    leader = await full.wait_writable()

    async def does_not_wait():
        assert await wait_of(full, leader) == DEFAULT_WAIT

    async with writing(full, leader, 1):
        async with writing(full, leader, 8):
            await until_gathering(full, leader)
        await until_equal(lambda: wait_of(full, leader), DEFAULT_WAIT)
        await until_more_commits(full, leader, does_not_wait)


async def test_leader_whose_options_ask_for_the_default_wait_does_not_gather(patient):
    leader = await patient.wait_writable()

    async def does_not_wait():
        assert await wait_of(patient, leader) == DEFAULT_WAIT

    async with writing(patient, leader, 8):
        await until_more_commits(patient, leader, does_not_wait)


async def test_leader_that_steps_down_while_it_gathers_is_a_replica_that_does_not(full):
    leader = await full.wait_writable()
    full.plant(leader)
    async with writing(full, full.followers(leader)[0], 8):
        await until_gathering(full, leader)
        assert (await wolfscale("switch-over", *config_of(full, leader)))[0] == 0
        await until_gathering(full, await full.wait_writable(other_than=leader))
        assert await wait_of(full, leader) == DEFAULT_WAIT
    await full.wait_level()
    assert full.keeps_its_data(leader)


@pytest.mark.parametrize("is_gathering", [False, True])
async def test_wait_that_the_operator_has_set_stays_through_a_switchover(full, is_gathering):
    leader = await full.wait_writable()
    await until_equal(lambda: wait_of(full, leader), DEFAULT_WAIT)

    async def stays():
        assert (await wait_of(full, leader))[1] == 77

    async with writing(full, leader, 8 * is_gathering):
        if is_gathering:
            await until_gathering(full, leader)
        await full.query(leader, "SET GLOBAL binlog_commit_wait_usec = 77")
    async with writing(full, leader, 8):
        await until_more_commits(full, leader, stays)
    assert (await wolfscale("switch-over", *config_of(full, leader)))[0] == 0
    assert await wait_of(full, leader) == (0, 77)
    await full.query(leader, "SET GLOBAL binlog_commit_wait_usec = DEFAULT")
    await full.wait_level()
