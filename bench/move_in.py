"""This benchmark moves 1 GB from three Galera nodes under writers, and goes back.

Halfway through the copy, its command is killed and the source restarts. Two leaders are killed too.
"""

import itertools
import subprocess
import time
from pathlib import Path

import trio

from bench import servers
from tests.support.cluster.moving import (
    SHOP,
    Shoppers,
    replace_leader,
    run_import,
    shopper,
    take_way_back,
    wait_ready,
)
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.importing import PRIVILEGES
from tests.support.paths import ROOT
from wolfscale.demo.plan import free_ports

TABLES = ("orders", *(f"orders_{year}" for year in range(2018, 2027)))
ROWS, ROWS_A_PART = 100_000, 20_000
SECONDS = 1800
_SUMS = [
    f"SELECT COUNT(*), SUM(CRC32(CONCAT_WS(',', {columns}))) FROM shop.{table}"
    for table, columns in (
        ("orders", "id, CAST(price AS DOUBLE), n, UNIX_TIMESTAMP(at), pad, remark"),
        *((table, "id, pad") for table in TABLES[1:]),
        ("items", "id"),
        ("notes", "id"),
    )
]


def _start(galera: list[servers.Server]) -> None:
    for count, server in enumerate(galera, 1):
        server.arguments += ["--log-bin=bin", "--log-slave-updates"]
        server.start()
        servers.wait_synced(galera[:count])
    for statement in (*SHOP, f"GRANT {PRIVILEGES} ON *.* TO mover IDENTIFIED BY 'move'"):
        galera[0].query(statement)
    for table in TABLES[1:]:
        galera[0].query(f"CREATE TABLE shop.{table} LIKE shop.orders")
    for table, first in itertools.product(TABLES, range(1, ROWS, ROWS_A_PART)):
        galera[0].query(
            f"INSERT INTO shop.{table} (id, price, at, pad) SELECT seq, RAND(), NOW(6), RANDOM_BYTES(970) "
            f"FROM shop.seq_{first}_to_{first + ROWS_A_PART - 1}"
        )
    servers.wait_synced(galera)


async def _move(cluster: ClusterUnderTest, galera: list[servers.Server], password: Path) -> None:
    source = galera[1]

    async def run(*arguments: str) -> None:
        code, said = await run_import(cluster, 1, *arguments)
        print(said, end="")
        assert code == 0, said

    async def wait_copied(share: float) -> None:
        while not (shown := (await cluster.status_of(1)).importing) or (shown.copied_share or 0) < share:
            await trio.sleep(1)

    with Shoppers(*(server.port for server in galera)) as shoppers:
        began = time.monotonic()
        async with trio.open_nursery() as nursery:
            address = f"mover@127.0.0.1:{source.port}"
            nursery.start_soon(run, "start", address, "shop", "--password-file", str(password))
            await wait_copied(0.2)
            await replace_leader(cluster)
            await wait_copied(0.5)
            nursery.cancel_scope.cancel()
        killed = time.monotonic()
        source.restart()
        servers.wait_synced(galera)
        resumed = time.monotonic()
        await run("resume")
        copied = time.monotonic()
        galera[0].query("ALTER TABLE shop.orders ADD remark VARCHAR(9) DEFAULT 'new'")
        await trio.sleep(5)
        await replace_leader(cluster)
        await wait_ready(cluster, 1, SECONDS)
        ready = time.monotonic()
    code, said = await run_import(cluster, 1, "finish")
    assert code == 0, said
    with shopper(cluster.node(2).mysql_port) as client, client.cursor() as cursor:
        cursor.execute("INSERT INTO notes VALUES (0)")
        downtime = time.monotonic() - shoppers.last_write
        cursor.execute("DELETE FROM notes WHERE id = 0")
        await _assert_equal(cluster, galera)
        await take_way_back(cluster, 1, said, password, source.query)
        cursor.execute("CALL buy(0)")
    for server in galera:
        server.wait_for("SELECT COUNT(*) FROM shop.items WHERE id = 0", 1)
    await _assert_equal(cluster, galera)
    print("| until the kill | the resumed copy | catching up and comparing | transactions | no writes |")
    print("|--:|--:|--:|--:|--:|")
    steps = (f"{seconds:.0f} s" for seconds in (killed - began, copied - resumed, ready - copied))
    print(f"| {' | '.join(steps)} | {shoppers.orders:,} | {downtime:.1f} s |")


async def _assert_equal(cluster: ClusterUnderTest, galera: list[servers.Server]) -> None:
    await cluster.wait_level()
    for sql in _SUMS:
        sums = {server.query(sql)[0] for server in galera}
        sums |= {(await cluster.query(number, sql))[0] for number in cluster.numbers}
        assert len(sums) == 1, (sql, sums)


async def main() -> None:
    """Print the table "An import" of bench/RESULTS.md."""
    await trio.run_process([ROOT / "docker/install-packages", "galera-4", "rsync"], stdin=subprocess.DEVNULL)
    cluster = ClusterUnderTest(settings={"cluster": {"verify_percent": 0}})
    galera = servers.plan_galera(cluster.plan.directory / "galera", iter(free_ports(12)))
    password = cluster.plan.directory / "password"
    password.write_text("move")
    try:
        _start(galera)
        await cluster.start()
        await _move(cluster, galera, password)
    finally:
        for server in galera:
            server.kill()
        await cluster.stop()
    cluster.remove_files()


if __name__ == "__main__":
    trio.run(main)
