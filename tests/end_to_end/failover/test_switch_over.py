"""A planned change of the leader: no client sees an error, whatever it is doing, and nothing is lost."""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

import pymysql
import pytest
import trio

from tests.support.cluster.clients import Client
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.http import Http, Reply
from tests.support.cluster.logs import logged
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.prepared import execute
from tests.support.process_list import AS_SENT
from tests.support.waiting import until
from wolfscale.cluster.client.as_owner import run_on_leader
from wolfscale.config import load
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.plan import LOOPBACK
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, ServerError

pytestmark = pytest.mark.cluster

SWITCH_OVERS = 5
TABLE = (
    "CREATE OR REPLACE TABLE demo.switched (client INT, number INT, part INT, "
    "PRIMARY KEY (client, number, part))"
)
PROCEDURE = (
    "CREATE OR REPLACE PROCEDURE demo.switch_twice(client INT, number INT) MODIFIES SQL DATA BEGIN "
    "INSERT INTO switched VALUES (client, number, 0); DO SLEEP(0.2); "
    "INSERT INTO switched VALUES (client, number, 1); END"
)
INSERT = "INSERT INTO switched VALUES ({}, {}, {})"


@dataclass
class Load:
    """What one client was told.

    Attributes:
        node: whose proxy it uses.
        rows: acknowledged.
        errors: all that it has seen.
        operations: how many went well.
        longest: seconds that one took at most.
    """

    number: int
    node: int
    rows: set[tuple[int, int, int]] = field(default_factory=set)
    errors: list[str] = field(default_factory=list)
    operations: int = 0
    longest: float = 0.0

    def done(self, started: float, *rows: tuple[int, int, int]) -> None:
        self.operations += 1
        self.longest = max(self.longest, time.monotonic() - started)
        self.rows.update(rows)


def _autocommit(connection: Client, client: Load, number: int) -> None:
    started = time.monotonic()
    with connection.cursor() as cursor:
        cursor.execute(INSERT.format(client.number, number, 0))
    client.done(started, (client.number, number, 0))


def _transaction(connection: Client, client: Load, number: int) -> None:
    started = time.monotonic()
    with connection.cursor() as cursor:
        cursor.execute("BEGIN")
        for part in range(3):
            cursor.execute(INSERT.format(client.number, number, part))
        cursor.execute(
            "SELECT COUNT(*) FROM switched WHERE client = %s AND number = %s", (client.number, number)
        )
        assert cursor.fetchall() == ((3,),)
        cursor.execute("COMMIT")
    client.done(started, *((client.number, number, part) for part in range(3)))


def _procedure(connection: Client, client: Load, number: int) -> None:
    """Two transactions: begun again in between, the first one's row would be there already."""
    started = time.monotonic()
    with connection.cursor() as cursor:
        cursor.execute("CALL switch_twice(%s, %s)", (client.number, number))
    client.done(started, *((client.number, number, part) for part in range(2)))


def _procedure_in_transaction(connection: Client, client: Load, number: int) -> None:
    started = time.monotonic()
    with connection.cursor() as cursor:
        cursor.execute("BEGIN")
        cursor.execute(INSERT.format(client.number, number, 2))
        cursor.execute("CALL switch_twice(%s, %s)", (client.number, number))
        cursor.execute("COMMIT")
    client.done(started, *((client.number, number, part) for part in range(3)))


def _distributed_transaction(connection: Client, client: Load, number: int) -> None:
    started = time.monotonic()
    name = f"'switched-{client.number}-{number}'"
    with connection.cursor() as cursor:
        cursor.execute(f"XA START {name}")
        cursor.execute(INSERT.format(client.number, number, 0))
        for step in ("END", "PREPARE", "COMMIT"):
            cursor.execute(f"XA {step} {name}")
    client.done(started, (client.number, number, 0))


def _named_lock(connection: Client, client: Load, number: int) -> None:
    """As job queues do: it is held for a moment, but nearly always."""
    started = time.monotonic()
    with connection.cursor() as cursor:
        cursor.execute("SELECT GET_LOCK('switched', 60)")
        assert cursor.fetchall() == ((1,),)
        cursor.execute(INSERT.format(client.number, number, 0))
        cursor.execute("SELECT RELEASE_LOCK('switched')")
        assert cursor.fetchall() == ((1,),)
    client.done(started, (client.number, number, 0))


def _beside_a_write(other: Client) -> Callable[[Client, Load, int], None]:
    """A program with two connections, whose transaction on one ends only after writes on the other."""

    def act(connection: Client, client: Load, number: int) -> None:
        started = time.monotonic()
        with connection.cursor() as cursor, other.cursor() as beside:
            cursor.execute("BEGIN")
            cursor.execute(INSERT.format(client.number, number, 0))
            for part in range(1, 10):
                beside.execute(INSERT.format(client.number, number, part))
            cursor.execute("COMMIT")
        client.done(started, *((client.number, number, part) for part in range(10)))

    return act


def _read(connection: Client, client: Load, number: int) -> None:
    started = time.monotonic()
    with connection.cursor() as cursor:
        cursor.execute("SELECT COUNT(*), @@time_zone FROM switched WHERE client = %s", (number % 8,))
        assert cursor.fetchall()[0][1] == "+03:00"
    client.done(started)


def _run(cluster: ClusterUnderTest, client: Load, stop: threading.Event, act: Callable[..., None]) -> None:
    connection = cluster.clients.connect(client.node, init_command="SET time_zone = '+03:00'")
    number = 0
    try:
        while not stop.is_set():
            number += 1
            act(connection, client, number)
    except (pymysql.err.MySQLError, AssertionError) as error:
        client.errors.append(f"{act.__name__}, {number}: {error!r}")
    finally:
        connection._force_close()  # type: ignore[attr-defined]


async def _in_thread(
    cluster: ClusterUnderTest,
    client: Load,
    stop: threading.Event,
    act: Callable[..., None],
    limiter: trio.CapacityLimiter,
) -> None:
    await trio.to_thread.run_sync(_run, cluster, client, stop, act, limiter=limiter)


async def _prepared(cluster: ClusterUnderTest, client: Load, stop: threading.Event) -> None:
    connection = await Connection.connect(
        user=ACCOUNT,
        password=PASSWORD,
        host=LOOPBACK,
        port=cluster.node(client.node).mysql_port,
        database=DATABASE,
    )
    number = 0
    try:
        while not stop.is_set():
            number += 1
            started = time.monotonic()
            await execute(connection, "INSERT INTO switched VALUES (?, ?, 0)", (client.number, number))
            client.done(started, (client.number, number, 0))
    except (ServerError, ConnectionLost) as error:
        client.errors.append(f"prepared, {number}: {error!r}")
    finally:
        await connection.aclose()


async def _wait_operations(clients: list[Load], wanted: list[int]) -> None:
    await until(
        lambda: all(c.operations >= least or c.errors for c, least in zip(clients, wanted, strict=True)),
        "all clients to go on",
    )


async def test_switch_overs_under_load_are_no_error_for_any_client(cluster: ClusterUnderTest) -> None:
    await cluster.on_writable([TABLE, PROCEDURE])
    await cluster.wait_level()
    stop, http = threading.Event(), Http(cluster)
    acts: list[Callable[..., None] | None] = [
        _autocommit,
        _transaction,
        _read,
        None,
        _procedure_in_transaction,
        _procedure,
    ]
    other = await trio.to_thread.run_sync(cluster.clients.connect, cluster.numbers[2])
    acts += [_distributed_transaction, None, _beside_a_write(other), _named_lock, _named_lock]
    clients = [Load(number=n, node=cluster.numbers[n % 3]) for n in range(len(acts))]
    limiter = trio.CapacityLimiter(len(clients))
    async with trio.open_nursery() as nursery:
        for client, act in zip(clients, acts, strict=True):
            if act is None:
                nursery.start_soon(_prepared, cluster, client, stop)
            else:
                nursery.start_soon(_in_thread, cluster, client, stop, act, limiter)
        try:
            # Eleven first statements on cold workers can take longer than a named lock may be held.
            await _wait_operations(clients, [1] * len(clients))
            for turn in range(SWITCH_OVERS):
                before = [client.operations for client in clients]
                old = await cluster.wait_writable()
                # Asked of the leader, of the member to come and of the one that is neither.
                successor = cluster.followers(old)[turn % 2]
                response = await http.done(
                    cluster.numbers[turn % 3], "/cluster/leader", {"to": cluster.node(successor).name}
                )
                assert response["leader"] == cluster.node(successor).name
                assert response["changed"]
                drained = logged(
                    cluster, old, "MariaDB is no longer primary: it has stepped down as planned"
                )[-1]["seconds"]
                # The response may come before the successor has written this line.
                lines = await until(lambda number=successor: logged(cluster, number, "MariaDB is primary"))
                promoted = lines[-1]["seconds"]
                print(f"switch-over {turn + 1}: {response}, drained {drained} s, promoted {promoted} s")
                await _wait_operations(clients, [count + 5 for count in before])
                await cluster.wait_serving()
        finally:
            stop.set()
    other.close()
    for client in clients:
        print(f"client {client.number}: {client.operations} operations, longest {client.longest:.3f} s")
    assert [error for client in clients for error in client.errors] == []
    acknowledged = {row for client in clients for row in client.rows}
    await cluster.wait_level()
    for node in cluster.numbers:
        assert set(await cluster.query(node, "SELECT * FROM demo.switched")) == acknowledged
    await assert_identical(cluster)


async def test_command_that_a_switch_over_interrupts_begins_again_on_the_next_leader(
    cluster: ClusterUnderTest,
) -> None:
    await cluster.wait_serving()
    old = await cluster.wait_writable()
    successor = cluster.followers(old)[0]
    sleeping = (
        f"SELECT 1 FROM information_schema.processlist WHERE {AS_SENT} LIKE 'INSERT INTO demo.commanded%'"
    )

    async def work(connection: Connection) -> list[str]:
        term = await connection.value("SELECT @@server_id")
        return [
            "CREATE OR REPLACE TABLE demo.commanded (id INT PRIMARY KEY)",
            f"INSERT INTO demo.commanded VALUES (SLEEP(600 * (@@server_id = {term})))",
        ]

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_on_leader, load(cluster.node(successor).config_path), work)
        await cluster.wait_row_count(old, sleeping, 1)
        await Http(cluster).done(old, "/cluster/leader", {"to": cluster.node(successor).name})
        assert not await cluster.query(old, sleeping)
    await cluster.wait_level()
    for number in cluster.numbers:
        assert await cluster.query(number, "SELECT id FROM demo.commanded") == ((0,),)


async def test_switch_over_to_who_cannot_lead_is_refused_and_changes_nothing(
    cluster: ClusterUnderTest,
) -> None:
    leader, http = await cluster.wait_writable(), Http(cluster)
    term = (await cluster.status_of(leader)).term
    follower = cluster.followers(leader)[0]
    asked = {"to": "nobody"}
    assert (await http.post(follower, "/cluster/leader", asked)).problem == (404, "unknown_member", "to")
    same = await http.done(follower, "/cluster/leader", {"to": cluster.node(leader).name})
    assert (same["leader"], same["changed"]) == (cluster.node(leader).name, False)
    cluster.kill_together([follower])
    successor = {"to": cluster.node(follower).name}
    await cluster.wait_for(
        lambda statuses: any(
            status is not None and not member.alive
            for status in statuses.values()
            for member in (status.members if status is not None else ())
        ),
        "the leader to miss its follower",
    )
    assert (await http.post(leader, "/cluster/leader", successor)).problem[:2] == (409, "unreachable")
    assert (await cluster.status_of(leader)).term == term
    await cluster.on_writable(["CREATE DATABASE missed", "DROP DATABASE missed"])
    [missing] = [member for member in (await cluster.status_of(leader)).members if not member.alive]
    assert missing.applied.lag_groups >= 2, "what it said last is not all that it lacks"
    cluster.launch(follower)
    await cluster.wait_serving()


async def _transfer_to_paused(cluster: ClusterUnderTest, http: Http, leader: int, successor: int) -> Reply:
    """Pause a follower as soon as the leader has heard from all that they are level, and make it the
    successor.
    """
    # By the sequence: what a follower says of its own lag leaves out what it has not received yet.
    await cluster.wait_for(
        lambda statuses: (
            (status := statuses[leader]) is not None
            and all(member.alive for member in status.members)
            and len({member.applied.sequence for member in status.members}) == 1
        ),
        "the leader to hear that all are level",
    )
    cluster.pause(successor)
    return await http.post(leader, "/cluster/leader", {"to": cluster.node(successor).name})


async def test_switch_over_that_the_successor_does_not_take_leaves_the_old_leader_primary(
    cluster: ClusterUnderTest,
) -> None:
    leader, http = await cluster.wait_writable(), Http(cluster)
    await cluster.on_writable([TABLE])
    await cluster.wait_level()
    successor, other = cluster.followers(leader)
    before = len(logged(cluster, leader, "MariaDB is primary"))
    connection = await trio.to_thread.run_sync(cluster.clients.connect, other)
    try:
        # What it said last is still fresh, so that only its silence shows that it is no successor.
        reply = await _transfer_to_paused(cluster, http, leader, successor)
        while reply.problem[:2] == (409, "unreachable"):
            # A node's own commit came in between, which the successor could not tell of any more.
            cluster.resume(successor)
            reply = await _transfer_to_paused(cluster, http, leader, successor)
        assert reply.problem[:2] == (503, "nobody_took_over"), reply

        def write() -> None:
            with connection.cursor() as cursor:
                cursor.execute(INSERT.format(1, 1, 1))

        await trio.to_thread.run_sync(write)
        assert await cluster.wait_writable() == leader
        assert len(logged(cluster, leader, "MariaDB is primary")) == before + 1
    finally:
        cluster.resume(successor)
    await cluster.wait_serving()
    connection.close()
    await assert_identical(cluster)


async def test_switch_over_whose_mariadb_dies_while_it_drains_ends_with_a_leader_that_takes_writes(
    cluster: ClusterUnderTest,
) -> None:
    await cluster.on_writable([TABLE])
    await cluster.wait_level()
    old = await cluster.wait_writable()
    earlier = len(logged(cluster, old, "switching over"))
    with cluster.clients.connect(old) as held:
        # The drain waits for this transaction.
        held.query("BEGIN")
        held.query("INSERT INTO demo.switched VALUES (0, 0, 0)")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(Http(cluster).post, old, "/cluster/leader", {})
            await until(lambda: logged(cluster, old, "switching over")[earlier:], "the switchover to begin")
            await cluster.kill_server(old)
    await cluster.wait_writable()
    await assert_identical(cluster)
