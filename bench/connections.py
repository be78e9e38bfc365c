"""This benchmark measures what a new connection costs, and what thousands of open ones do."""

import statistics
import time
from functools import partial

import trio

from bench import page
from bench.scale import Scale
from bench.sysbench import DATABASE, HOST, PASSWORD, USER, Endpoint
from bench.systems import Systems, leader_and_follower, proxies
from wolfscale.demo.cluster import DemoCluster, Part
from wolfscale.demo.processes import resident_bytes
from wolfscale.host.process import allow_open_files
from wolfscale.mysql.client import Connection

READ = "SELECT k FROM sbtest1 WHERE id = 1"
WRITE = "UPDATE sbtest1 SET k = k + 1 WHERE id = 1"
CONCURRENT_LOGINS = 50


def _connect_and_run(endpoint: Endpoint, *, statement: str, logins: int) -> float:
    """Return the median milliseconds from connecting to the statement's response."""
    taken = []
    for _ in range(logins):
        began = time.perf_counter()
        with endpoint.connect() as connection:
            connection.query(statement)
            taken.append(time.perf_counter() - began)
    return 1000 * statistics.median(taken)


async def _open_sessions(cluster: DemoCluster, sessions: int) -> page.Values:
    """Open sessions on a follower that each read once and stay, and return what they cost."""
    allow_open_files(sessions + 1000)
    _, follower = await leader_and_follower(cluster)
    _, worker = cluster.process_ids(follower, Part.NODE)
    port = cluster.node(follower).mysql_port
    opened: list[Connection] = []

    async def open_share(count: int) -> None:
        for _ in range(count):
            connection = await Connection.connect(
                user=USER, password=PASSWORD, host=HOST, port=port, database=DATABASE
            )
            opened.append(connection)
            await connection.query(READ)

    before, began = resident_bytes(worker), time.perf_counter()
    try:
        async with trio.open_nursery() as nursery:
            for _ in range(CONCURRENT_LOGINS):
                nursery.start_soon(open_share, sessions // CONCURRENT_LOGINS)
        seconds = time.perf_counter() - began
        [(held,)] = await cluster.query(
            follower, f"SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER = '{USER}'"
        )
        return {
            "sessions": len(opened),
            "opened_rate": len(opened) / seconds,
            "session_kib": (resident_bytes(worker) - before) / len(opened) / 1024,
            "held": held,
        }
    finally:
        for connection in opened:
            await connection.aclose_forcefully()


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Time new connections to the single server, the leader and a follower; then open many sessions."""
    await systems.start()
    endpoints = (systems.single, *await proxies(systems.cluster))
    table = []
    for label, statement in (("connect and read", READ), ("connect and write", WRITE)):
        work = partial(_connect_and_run, statement=statement, logins=scale.logins)
        milliseconds = await systems.take_turns(label, work, endpoints, scale.rounds)
        table.append([label, *page.compared(milliseconds, ".2f")])
    sessions = await _open_sessions(systems.cluster, scale.sessions)
    return {"rows": page.rows(table), "logins": scale.logins, **sessions}
