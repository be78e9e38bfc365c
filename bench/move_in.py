"""This benchmark moves 1 GB from three Galera nodes under writers, kills two leaders, and goes back."""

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

ROWS, ROWS_A_PART = 1_000_000, 20_000
SECONDS = 1800
_SUMS = [
    f"SELECT COUNT(*), SUM(CRC32(CONCAT_WS(',', {columns}))) FROM shop.{table}"
    for table, columns in (
        ("orders", "id, CAST(price AS DOUBLE), n, UNIX_TIMESTAMP(at), pad, remark"),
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
    for first in range(1, ROWS, ROWS_A_PART):
        galera[0].query(
            "INSERT INTO shop.orders (id, price, at, pad) SELECT seq, RAND(), NOW(6), RANDOM_BYTES(970) "
            f"FROM shop.seq_{first}_to_{first + ROWS_A_PART - 1}"
        )
    servers.wait_synced(galera)


async def _move(cluster: ClusterUnderTest, galera: list[servers.Server], password: Path) -> None:
    source = galera[1]

    async def copy() -> None:
        arguments = f"mover@127.0.0.1:{source.port}", "shop", "--password-file", str(password)
        code, said = await run_import(cluster, 1, "start", *arguments)
        assert code == 0, said

    async def wait_copied(rows: int) -> None:
        estimate = "SELECT table_rows FROM information_schema.tables WHERE table_name = 'orders'"
        while not (found := await cluster.query(1, estimate)) or int(found[0][0]) < rows:
            await trio.sleep(1)

    with Shoppers(*(server.port for server in galera)) as shoppers:
        began = time.monotonic()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(copy)
            await wait_copied(ROWS // 3)
            await replace_leader(cluster)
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
    print("| the copy | catching up and comparing | transactions meanwhile | no writes |\n|--:|--:|--:|--:|")
    print(f"| {copied - began:.0f} s | {ready - copied:.0f} s | {shoppers.orders:,} | {downtime:.1f} s |")


async def _assert_equal(cluster: ClusterUnderTest, galera: list[servers.Server]) -> None:
    await cluster.wait_level()
    for sql in _SUMS:
        sums = {server.query(sql)[0] for server in galera}
        sums |= {(await cluster.query(number, sql))[0] for number in cluster.numbers}
        assert len(sums) == 1, (sql, sums)


async def main() -> None:
    """Print the table "An import" of docs/performance.md."""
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
