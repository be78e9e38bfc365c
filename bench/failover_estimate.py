"""This benchmark compares "a failover would take ..." with the time that the follower then needs.

The cluster has one follower, and no flow control.
"""

import argparse
import statistics

import trio

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.cluster.witness import WITNESS, two_servers_and_a_witness
from tests.support.held_alters import on_server
from wolfscale.api.client import fetch_diagnosis
from wolfscale.demo.accounts import ACCOUNT
from wolfscale.mysql.client import Connection

POLL_SECONDS = 0.5
EDGE_SECONDS = 2.0
"""The summary leaves out this time at both ends, since a member reports only once a second."""
SCHEMA = [
    "CREATE DATABASE shop",
    f"GRANT ALL ON shop.* TO {ACCOUNT}",
    "CREATE TABLE shop.other (id SERIAL)",
    "CREATE TABLE shop.t (id INT PRIMARY KEY, pad CHAR(32), note CHAR(100), KEY (pad), KEY (note))",
]


async def _write(client: Connection) -> None:
    while True:
        await client.query("INSERT INTO other VALUES ()")
        await trio.sleep(0.05)


async def _compare(cluster: ClusterUnderTest, follower: int, name: str, client: Connection) -> None:
    """Print the estimates until the follower has applied the client's last commit, and for a while after."""
    wait = f"SELECT MASTER_GTID_WAIT('{await client.value('SELECT @@last_gtid')}', {POLL_SECONDS})"
    began, estimates, finding = trio.current_time(), {}, ""

    async def estimate() -> float:
        nonlocal finding
        found = await fetch_diagnosis(cluster.node(follower).endpoint)
        finding = next((each.what for each in found.findings if "failover would" in each.what), finding)
        return found.status.failover.seconds

    async with await on_server(cluster, follower)() as server:
        while await server.value(wait) != "0":
            estimates[trio.current_time()] = await estimate()
    ended, afterwards = trio.current_time(), 0.0
    for _ in range(4):
        await trio.sleep(POLL_SECONDS)
        afterwards = max(afterwards, await estimate())
    ratios = {at: seconds / (ended - at) for at, seconds in estimates.items()}
    print(f"{name}: {ended - began:.1f} s; afterwards at most {afterwards:.1f} s were estimated")
    print("  estimate / truth:", *(f"{ratio:.1f}" for ratio in ratios.values()))
    if inner := [ratio for at, ratio in ratios.items() if began + EDGE_SECONDS < at < ended - EDGE_SECONDS]:
        print(
            f"  without the ends: {min(inner):.2f} to {max(inner):.2f}, median {statistics.median(inner):.2f}"
        )
    print(f"  {finding or 'no finding'}", flush=True)


async def _late(
    cluster: ClusterUnderTest, follower: int, client: Connection, sql: str, seconds: float
) -> None:
    """Run an ALTER that the follower begins this much later, or when it has ended on the leader."""
    ended = trio.Event()

    async def alter() -> None:
        await client.query(sql)
        ended.set()

    async with await on_server(cluster, follower)() as server, trio.open_nursery() as nursery:
        await server.query("LOCK TABLES shop.other READ")
        await client.query("INSERT INTO other VALUES ()")
        nursery.start_soon(alter)
        with trio.move_on_after(seconds):
            await ended.wait()
        await server.query("UNLOCK TABLES")


async def _measure(cluster: ClusterUnderTest, follower: int, client: Connection, rows: int) -> None:
    await client.query(f"INSERT INTO t SELECT seq, MD5(seq), SHA2(seq, 384) FROM seq_1_to_{rows}")
    await _compare(cluster, follower, "INSERT", client)
    for sql in ("BEGIN", "INSERT INTO other VALUES ()", "UPDATE t SET pad = MD5(pad) WHERE id > 0", "COMMIT"):
        await client.query(sql)
    await _compare(cluster, follower, "UPDATE", client)
    await _late(cluster, follower, client, "ALTER TABLE t FORCE, ALGORITHM = COPY", float("inf"))
    await _compare(cluster, follower, "a copy after the leader's", client)
    began = trio.current_time()
    await _late(cluster, follower, client, "ALTER TABLE t ADD KEY (note, pad), FORCE", float("inf"))
    seconds = trio.current_time() - began
    await _compare(cluster, follower, "a rebuild in place after the leader's", client)
    await _late(cluster, follower, client, "ALTER TABLE t FORCE", 0.7 * seconds)
    await _compare(cluster, follower, "the same, begun late beside the leader's", client)
    await client.query(f"DELETE FROM t WHERE id > {rows // 2}")
    await _compare(cluster, follower, "DELETE", client)


async def main(rows: int) -> None:
    """Print the ratios of the estimated to the true time for large transactions and late ALTER statements."""
    async with two_servers_and_a_witness({"cluster": {"flow_control_lag_ms": 0}}) as cluster:
        await cluster.on_writable(SCHEMA)
        leader = await cluster.wait_writable()
        [follower] = set(cluster.followers(leader)) - {WITNESS}
        async with (
            await cluster.clients.open(leader, "shop") as client,
            await cluster.clients.open(leader, "shop") as writer,
            trio.open_nursery() as nursery,
        ):
            nursery.start_soon(_write, writer)
            await _measure(cluster, follower, client, rows)
            nursery.cancel_scope.cancel()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=200_000, help="the size of the table")
    trio.run(main, parser.parse_args().rows)
