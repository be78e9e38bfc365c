"""A node checks its lease for sessions that reach its MariaDB over a link, and ends those that are lost."""

import os
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio
import trio.testing

from tests.support.cluster.proxy import rows, standalone_proxy, status
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.prepared import execute
from tests.support.waiting import until
from wolfscale.cluster.links.leader_links import LeaderLinks
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.cluster import Part
from wolfscale.demo.plan import LOOPBACK
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.proxy_protocol import build_v1
from wolfscale.node import Credentials
from wolfscale.node.peers.dialer import Dialer
from wolfscale.proxy.cluster.confirmed_socket import heads_of
from wolfscale.proxy.cluster.control_stream import ControlClient
from wolfscale.proxy.cluster.view import View

pytestmark = pytest.mark.cluster

READ = "SELECT cents FROM purses WHERE id = 1"
CREDIT = "UPDATE purses SET cents = cents + 100 WHERE id = 1"
HEADER = build_v1((LOOPBACK, 1))


async def prepared(cluster: ClusterUnderTest) -> tuple[int, list[int]]:
    await cluster.on_writable(
        [
            "CREATE OR REPLACE TABLE demo.purses (id INT PRIMARY KEY, cents INT NOT NULL)",
            "CREATE OR REPLACE TABLE demo.others (id INT PRIMARY KEY)",
            "INSERT INTO demo.purses VALUES (1, 0)",
        ]
    )
    await cluster.wait_level()
    leader = await cluster.wait_writable()
    return leader, cluster.followers(leader)


async def connect(port: int) -> Connection:
    return await Connection.connect(
        user=ACCOUNT, password=PASSWORD, host=LOOPBACK, port=port, database=DATABASE
    )


async def log_in(stream: trio.abc.Stream) -> Connection:
    return await Connection.connect(user=ACCOUNT, password=PASSWORD, stream=stream, database=DATABASE)


def dialer_of(cluster: ClusterUnderTest) -> Dialer:
    return Dialer(Credentials.from_secret(cluster.plan.secret_path.read_bytes().strip(), "test"))


@asynccontextmanager
async def linked(cluster: ClusterUnderTest, leader: int) -> AsyncIterator[partial]:
    """Yield a function that opens a channel to a node, as a proxy does that never hears of a later term."""
    links = LeaderLinks(dialer_of(cluster))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(links.run)
        yield partial(
            links.open, View(leader_address=cluster.node(leader).peer_address, writable=True), HEADER
        )
        nursery.cancel_scope.cancel()


async def count_threads(cluster: ClusterUnderTest, leader: int, condition: str) -> int:
    sql = f"SELECT id FROM information_schema.processlist WHERE user = '{ACCOUNT}' AND {condition}"
    return len(await cluster.query(leader, sql))


async def until_threads(cluster: ClusterUnderTest, leader: int, condition: str, count: int) -> None:
    async def has_them() -> bool:
        return await count_threads(cluster, leader, condition) == count

    await until(has_them, f"{count} threads with {condition}")


async def is_lost(connection: Connection, sql: str) -> None:
    with pytest.raises(ConnectionLost):
        await connection.query(sql)
    await connection.aclose_forcefully()


async def test_replaced_leader_gives_no_response_to_a_proxy_that_believes_in_it(
    cluster: ClusterUnderTest,
) -> None:
    leader, _ = await prepared(cluster)
    statements = [READ, f"{READ} FOR UPDATE", "DELETE FROM others", "SELECT GET_LOCK('only', 0)"]
    async with linked(cluster, leader) as open_channel:
        streams = [await open_channel() for _ in statements]
        sessions = [await log_in(stream) for stream in streams]
        assert await sessions[0].value(READ) == "0"
        # Its workers and its MariaDB go on, and cannot know of the election.
        os.kill(cluster.process_id(leader), signal.SIGSTOP)
        async with trio.open_nursery() as nursery:
            try:
                await cluster.run_on(await cluster.wait_successor(leader), [f"USE {DATABASE}", CREDIT])
                for session, sql in zip(sessions, statements, strict=True):
                    nursery.start_soon(is_lost, session, sql)
                # The worker takes a link's frames in order, so it has the statements when it greets.
                await trio.testing.wait_all_tasks_blocked()
                await (await open_channel()).aclose()
            finally:
                cluster.resume(leader)
        assert all(heads_of(stream).is_withheld for stream in streams)
    await cluster.wait_level()


async def test_command_line_session_is_served_by_the_lease_of_the_node_itself(
    cluster: ClusterUnderTest,
) -> None:
    leader, followers = await prepared(cluster)
    stream = await dialer_of(cluster).open_stream(cluster.node(leader).peer_address, "session", HEADER)
    session = await log_in(stream)
    assert await session.value(READ) == "0"

    async def has_no_lease() -> bool:
        return not (await cluster.status_of(leader)).read_lease

    for number in followers:
        cluster.pause(number, Part.NODE)
    try:
        await until(has_no_lease)
        await is_lost(session, READ)
    finally:
        cluster.resume_all()
    await cluster.wait_level()


def log_questions() -> None:
    """Count a proxy's calls for the commit position in its log."""
    ask = ControlClient.read_position

    async def read_position(self: ControlClient) -> int:
        os.write(2, b"asked for the position\n")
        return await ask(self)

    ControlClient.read_position = read_position


@pytest.mark.parametrize("read_wait_ms", [1000, 0])
async def test_standalone_proxy_sees_each_write_and_asks_only_when_its_node_refuses(
    cluster: ClusterUnderTest, read_wait_ms: int
) -> None:
    leader, _ = await prepared(cluster)
    settings = {"consistency": '"cluster"', "read_wait_ms": read_wait_ms}
    async with (
        standalone_proxy(cluster, patch=log_questions, **settings) as proxy,
        await connect(cluster.node(leader).mysql_port) as writer,
        await connect(proxy.port) as reader,
    ):
        assert await reader.value(READ) == "0"
        asked = proxy.log.count("asked for the position")
        for number in range(1, 101):
            await writer.query(CREDIT)
            assert await reader.value(READ) == str(100 * number)
        if read_wait_ms:
            assert proxy.log.count("asked for the position") - asked < 10
            assert (await cluster.status_of(int((await reader_of(reader)).removeprefix("node-")))).read_lease
        for number in range(101, 121):
            await writer.query(CREDIT)
            result = await execute(reader, "SELECT cents FROM purses WHERE id = ?", [1])
            assert list(result.rows) == [(100 * number,)]
        for number in range(121, 141):
            await reader.query("START TRANSACTION READ ONLY")
            await writer.query(CREDIT)
            assert await reader.value(READ) == str(100 * number)
            await reader.query("COMMIT")


async def test_standalone_proxy_asks_for_reads_that_can_carry_no_check(cluster: ClusterUnderTest) -> None:
    await prepared(cluster)
    await cluster.on_writable(
        [
            f"CREATE OR REPLACE USER encrypted IDENTIFIED BY '{PASSWORD}' REQUIRE SSL",
            "GRANT SELECT ON demo.* TO encrypted",
        ]
    )
    async with standalone_proxy(cluster, consistency='"cluster"') as proxy:
        with proxy.connect(user="encrypted", ssl={"check_hostname": False}) as encrypted:
            assert [rows(encrypted, READ) for _ in range(3)] == [[(0,)]] * 3
        with proxy.connect() as client:
            for size in range(16_200, 16_400, 7):
                assert rows(client, f"{READ} AND '{'x' * size}' <> ''") == [(0,)]


async def reader_of(session: Connection) -> str:
    return (await session.query(f"WOLFSCALE EXPLAIN {READ}")).rows[0][0]


async def test_standalone_proxy_reads_on_the_leader_only_what_its_replica_lacks(
    cluster: ClusterUnderTest,
) -> None:
    leader, followers = await prepared(cluster)
    async with standalone_proxy(cluster, consistency='"cluster"') as proxy:
        client = await trio.to_thread.run_sync(proxy.connect)
        locks = [await cluster.admin(number) for number in followers]
        try:
            for _ in range(3):
                assert (rows(client, READ), rows(client, "SELECT id FROM others")) == ([(0,)], [])
            for lock in locks:
                rows(lock, "LOCK TABLES demo.purses READ")
            await cluster.run_on(leader, [f"USE {DATABASE}", CREDIT])
            local = int(status(client, "local_statements"))
            for _ in range(20):
                assert rows(client, "SELECT id FROM others") == []
            assert int(status(client, "local_statements")) - local >= 15
            assert rows(client, READ) == [(100,)]
        finally:
            for connection in (client, *locks):
                connection.close()


@pytest.mark.parametrize("lost", ["follower", "leader's worker"])
async def test_write_that_waits_for_a_lock_does_not_outlive_its_proxy(
    cluster: ClusterUnderTest, lost: str
) -> None:
    leader, (follower, _) = await prepared(cluster)
    through = follower if lost == "follower" else leader
    job = await cluster.admin(leader)
    try:
        rows(job, "BEGIN")
        rows(job, "SELECT * FROM demo.purses FOR UPDATE")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(is_lost, await connect(cluster.node(through).mysql_port), CREDIT)
            await until_threads(cluster, leader, "info LIKE '%UPDATE purses%'", 1)
            for worker in cluster.process_ids(through, Part.NODE)[1:]:
                os.kill(worker, signal.SIGKILL)
        await until_threads(cluster, leader, "info LIKE '%UPDATE purses%'", 0)
        rows(job, "COMMIT")
        assert rows(job, "SELECT cents FROM demo.purses") == [(0,)]
    finally:
        job.close()


async def test_lost_link_ends_its_waiting_write_before_it_releases_its_own_locks(
    cluster: ClusterUnderTest,
) -> None:
    leader, _ = await prepared(cluster)
    async with trio.open_nursery() as nursery, linked(cluster, leader) as open_channel:
        holder, waiter = [await log_in(await open_channel()) for _ in range(2)]
        await holder.query("BEGIN")
        await holder.query(f"{READ} FOR UPDATE")
        nursery.start_soon(is_lost, waiter, CREDIT)
        await until_threads(cluster, leader, "info LIKE 'UPDATE purses%'", 1)
    await holder.aclose_forcefully()
    await until_threads(cluster, leader, f"id IN ({holder.connection_id}, {waiter.connection_id})", 0)
    assert await cluster.query(leader, READ, DATABASE) == ((0,),)


async def test_lost_link_cuts_no_wait_for_a_named_lock_short(cluster: ClusterUnderTest) -> None:
    leader, _ = await prepared(cluster)
    job = await cluster.admin(leader)
    try:
        rows(job, "DO GET_LOCK('only', 0)")
        async with trio.open_nursery() as nursery, linked(cluster, leader) as open_channel:
            idle, waiter = [await log_in(await open_channel()) for _ in range(2)]
            nursery.start_soon(
                is_lost, waiter, "INSERT INTO others VALUES (COALESCE(GET_LOCK('only', 60), 0))"
            )
            await until_threads(cluster, leader, "state = 'User lock'", 1)
        await idle.aclose_forcefully()
        await until_threads(cluster, leader, f"id = {idle.connection_id}", 0)
        await until_threads(
            cluster, leader, "state = 'User lock' AND time >= 2", 1
        )  # MariaDB looks each second
        rows(job, "DO RELEASE_LOCK('only')")
        await until_threads(cluster, leader, f"id = {waiter.connection_id}", 0)
        assert rows(job, "SELECT id FROM demo.others") in ([(1,)], [])
    finally:
        job.close()
