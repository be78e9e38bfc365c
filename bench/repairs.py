"""This benchmark sets a repair beside a clone, as the database grows from 100 MB to 1 GB."""

import trio

from tests.support.cluster.damage import wait_sound
from tests.support.cluster.logs import logged
from tests.support.cluster.under_test import ClusterUnderTest
from wolfscale.api.verification import VerifyRequest
from wolfscale.api.verify_client import VerifyClient

ROWS_IN_10_MB = 10_000
_PAD = ", ".join(f"SHA2(seq + {part} / 8, 512)" for part in range(7))


async def _fill(cluster: ClusterUnderTest, table: str, parts: range) -> None:
    await cluster.on_writable(
        [f"CREATE TABLE IF NOT EXISTS demo.{table} (id INT PRIMARY KEY, n INT, pad BLOB)"]
    )
    for part in parts:
        rows = f"demo.seq_{part * ROWS_IN_10_MB + 1}_to_{(part + 1) * ROWS_IN_10_MB}"
        await cluster.on_writable([f"INSERT INTO demo.{table} SELECT seq, 0, CONCAT({_PAD}) FROM {rows}"])
        await cluster.wait_level()


def _cost(cluster: ClusterUnderTest, number: int, event: str) -> str:
    found = logged(cluster, number, event)[-1]
    return f"{int(found['bytes']) / 1e6:.2f} MB, {float(found['seconds']):.1f} s"


async def _repair(cluster: ClusterUnderTest, follower: int, table: str) -> str:
    await cluster.run_on(follower, ["SET sql_log_bin = 0", f"DELETE FROM demo.{table} WHERE id IN (7, 8)"])
    await cluster.on_writable([f"UPDATE demo.{table} SET n = n + 1 WHERE id = 7"])
    await wait_sound(cluster)
    return _cost(cluster, follower, "repaired")


async def _measure(cluster: ClusterUnderTest) -> list[str]:
    leader = await cluster.wait_writable()
    follower = cluster.followers(leader)[0]
    cells = [await _repair(cluster, follower, table) for table in ("small", "large")]
    await cluster.terminate(follower)
    cluster.wipe(follower)
    cluster.launch(follower)
    await cluster.wait_level()
    began = trio.current_time()
    report = await VerifyClient(cluster.node(leader).endpoint).compare(VerifyRequest(percent=100))
    assert report.is_equal, report
    return [*cells, _cost(cluster, follower, "cloned"), f"{trio.current_time() - began:.1f} s"]


async def main() -> None:
    """Print the table "Repairs" of bench/RESULTS.md."""
    cluster = ClusterUnderTest(settings={"cluster": {"verify_percent": 0}})
    try:
        await cluster.start()
        await _fill(cluster, "small", range(1))
        print("| database | a row of a 10 MB table | a row of the table with the rest | a clone | verify |")
        print("|--:|--:|--:|--:|--:|")
        for size, parts in (("100 MB", range(9)), ("1 GB", range(9, 99))):
            await _fill(cluster, "large", parts)
            print("|", " | ".join([size, *await _measure(cluster)]), "|")
    finally:
        await cluster.stop()
        cluster.remove_files()


if __name__ == "__main__":
    trio.run(main)
