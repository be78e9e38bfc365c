"""This benchmark counts the round trips between nodes that a client waits for, by delaying the links."""

import contextlib
import functools
import math
import socket
import statistics
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace

import pymysql
import trio

from bench import page
from bench.scale import Scale
from bench.sysbench import Endpoint
from bench.systems import Systems, proxies
from wolfscale.app.admin import admin_connection_info
from wolfscale.demo.cluster import running_cluster
from wolfscale.demo.conditions import level
from wolfscale.demo.plan import LOOPBACK, ClusterPlan

ROUND_TRIP_SECONDS = 0.020
TIMER_SECONDS = 0.001
"""Trio's timers may be this late, so the rest of a delay is spent polling."""
CREATE = ("CREATE DATABASE IF NOT EXISTS sbtest", "CREATE TABLE sbtest.added (id SERIAL PRIMARY KEY)")
READ = "SELECT MAX(id) FROM added"
INSERT = "INSERT INTO added VALUES ()"
TRANSACTION = ("BEGIN", INSERT, "COMMIT")
SETTINGS = (
    "SET NAMES utf8mb4",
    "SET SESSION sql_mode = 'STRICT_ALL_TABLES'",
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
)


def _run(connection: pymysql.Connection, statements: Sequence[str]) -> None:
    with connection.cursor() as cursor:
        for statement in statements:
            cursor.execute(statement)


def on_new_connections(statements: Sequence[str], endpoint: Endpoint, tries: int) -> float:
    """Return the fewest seconds that a client took from connecting to the last response."""
    taken = []
    for _ in range(tries):
        began = time.perf_counter()
        with endpoint.connect() as connection:
            _run(connection, statements)
            taken.append(time.perf_counter() - began)
    return min(taken)


def on_open_connection(
    statements: Sequence[str], endpoint: Endpoint, tries: int, *, first: Sequence[str] = ()
) -> float:
    """Return the fewest seconds that statements took on a connection that has run them before."""
    taken = []
    with endpoint.connect() as connection:
        _run(connection, (*first, *statements))
        for _ in range(tries):
            began = time.perf_counter()
            _run(connection, statements)
            taken.append(time.perf_counter() - began)
    return min(taken)


WORK: dict[str, Callable[[Endpoint, int], float]] = {
    "connect and read": functools.partial(on_new_connections, [READ]),
    "connect and write": functools.partial(on_new_connections, [INSERT]),
    "connect, SETs, autocommit off, INSERT, COMMIT": functools.partial(
        on_new_connections, [*SETTINGS, "SET autocommit = 0", INSERT, "COMMIT"]
    ),
    "connect, SETs, BEGIN, INSERT, COMMIT": functools.partial(on_new_connections, [*SETTINGS, *TRANSACTION]),
    "a write on an open connection": functools.partial(on_open_connection, [INSERT]),
    "BEGIN, INSERT, COMMIT on an open connection": functools.partial(on_open_connection, TRANSACTION),
    "a strong read on an open connection": functools.partial(
        on_open_connection, [READ], first=["SET wolfscale_consistency = 'strong'"]
    ),
}


class Distance:
    """This class relays TCP connections, and delays each direction by half of `round_trip_seconds`."""

    def __init__(self) -> None:
        self.round_trip_seconds = 0.0

    async def relay(self, listener: socket.socket, port: int) -> None:
        """Relay the connections of a listening socket to a port, until cancelled."""
        listeners = [trio.SocketListener(trio.socket.from_stdlib_socket(listener))]
        await trio.serve_listeners(functools.partial(self._serve, port), listeners)

    async def _serve(self, port: int, near: trio.SocketStream) -> None:
        with contextlib.suppress(OSError):
            async with await trio.open_tcp_stream(LOOPBACK, port) as far, trio.open_nursery() as nursery:
                for source, target in ((near, far), (far, near)):
                    sender, receiver = trio.open_memory_channel[tuple[float, bytes]](math.inf)
                    nursery.start_soon(self._receive, source, sender)
                    nursery.start_soon(_deliver, receiver, target, nursery.cancel_scope)

    async def _receive(
        self, source: trio.SocketStream, sender: trio.MemorySendChannel[tuple[float, bytes]]
    ) -> None:
        with sender, contextlib.suppress(trio.BrokenResourceError):
            async for data in source:
                sender.send_nowait((trio.current_time() + self.round_trip_seconds / 2, bytes(data)))


async def _deliver(
    receiver: trio.MemoryReceiveChannel[tuple[float, bytes]],
    target: trio.SocketStream,
    both: trio.CancelScope,
) -> None:
    with contextlib.suppress(trio.BrokenResourceError):
        async for due, data in receiver:
            await trio.sleep_until(due - TIMER_SECONDS)
            while trio.current_time() < due:
                await trio.lowlevel.checkpoint()
            await target.send_all(data)
    both.cancel()


@asynccontextmanager
async def distant(plan: ClusterPlan) -> AsyncIterator[tuple[ClusterPlan, Distance]]:
    """Put a relay before each peer port, and yield the plan in which the nodes advertise the relays."""
    distance, addresses = Distance(), {}
    async with trio.open_nursery() as nursery:
        for node in plan.nodes:
            listener = socket.create_server((LOOPBACK, 0))
            addresses[node.number] = f"{LOOPBACK}:{listener.getsockname()[1]}"
            nursery.start_soon(distance.relay, listener, node.peer_port)
        nodes = []
        for node in plan.nodes:
            peers = [address for number, address in addresses.items() if number != node.number]
            settings = {"node": {"advertise_address": addresses[node.number]}, "cluster": {"peers": peers}}
            nodes.append(replace(node, settings={**node.settings, **settings}))
        yield replace(plan, nodes=tuple(nodes)), distance
        nursery.cancel_scope.cancel()


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Time each kind of work through the leader and a follower, without and with the delay by turns."""
    await systems.stop()
    table = []
    async with (
        distant(ClusterPlan.with_free_ports(systems.directory / "round-trips")) as (plan, distance),
        running_cluster(plan, access=admin_connection_info) as cluster,
    ):
        await cluster.on_writable(CREATE)
        await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
        endpoints = await proxies(cluster)
        for label, work in WORK.items():
            cells = [label]
            for endpoint in endpoints:
                counts = []
                for _ in range(scale.rounds):
                    distance.round_trip_seconds = 0.0
                    near = await trio.to_thread.run_sync(work, endpoint, scale.delayed_tries)
                    distance.round_trip_seconds = ROUND_TRIP_SECONDS
                    far = await trio.to_thread.run_sync(work, endpoint, scale.delayed_tries)
                    counts.append(max(0.0, far - near) / ROUND_TRIP_SECONDS)
                cells.append(f"{statistics.median(counts):.1f}")
            table.append(cells)
            print(*cells, flush=True)
    return {"rows": page.rows(table), "delay_ms": 1000 * ROUND_TRIP_SECONDS, "tries": scale.delayed_tries}
