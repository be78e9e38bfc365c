"""This benchmark gives one log to a follower that was stopped and to a restore, on 2 GB of data.

Both have the same buffer pool and the same disk, and run one after the other while no client writes.
"""

import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from unittest.mock import patch

import trio

from tests.support.cluster.backups import backing_up, planned, wait_uploaded
from tests.support.cluster.commands import config_of
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until
from wolfscale.backup.store.catalog import size_of
from wolfscale.backup.store.clusters import cluster_directories, read_catalog
from wolfscale.backup.store.rclone import Remote

ROWS, PART_ROWS, WRITERS = 1_800_000, 20_000, 4
SETTINGS = {"database": {"buffer_pool_mb": 1024}, "cluster": {"verify_percent": 0}}
_PAD = ", ".join(f"REPEAT(SHA2(seq + {part} / 8, 256), 2)" for part in range(7))
_UPDATE = "SET @id = {low} + FLOOR(RAND() * {count}); UPDATE large SET n = n + 1 WHERE id = @id; "
LOGS = (
    ("one INSERT", 400_000, "INSERT INTO added (pad) VALUES (MD5(RAND())); "),
    ("four scattered UPDATEs", 25_000, 4 * _UPDATE),
    ("four scattered UPDATEs", 100_000, 4 * _UPDATE),
)
"""Each log has this number of transactions with these statements."""


async def _fill(cluster: ClusterUnderTest) -> None:
    await cluster.on_writable(
        [
            "CREATE TABLE demo.large (id INT PRIMARY KEY, n INT, pad VARBINARY(1000), KEY (n))",
            "CREATE TABLE demo.added (id INT AUTO_INCREMENT PRIMARY KEY, pad CHAR(32))",
        ]
    )
    for first in range(1, ROWS, PART_ROWS):
        rows = f"demo.seq_{first}_to_{first + PART_ROWS - 1}"
        await cluster.on_writable([f"INSERT INTO demo.large SELECT seq, seq, CONCAT({_PAD}) FROM {rows}"])


async def _write(cluster: ClusterUnderTest, transactions: int, statements: str) -> None:
    async with trio.open_nursery() as nursery:
        for writer in range(WRITERS):
            own = statements.format(low=1 + writer * ROWS // WRITERS, count=ROWS // WRITERS)
            loop = (
                f"FOR turn IN 1..{transactions // WRITERS // 50} DO START TRANSACTION; {own} COMMIT; END FOR"
            )

            async def write(loop: str = loop) -> None:
                for _ in range(50):
                    await cluster.run_on(1, [loop], "demo")

            nursery.start_soon(write)


async def _catch_up(cluster: ClusterUnderTest) -> float:
    """Return the seconds from the follower's first applied transaction to its last."""
    target = (await cluster.status_of(1)).applied.sequence

    async def applied() -> int:
        status = (await cluster.statuses())[2]
        return status.applied.sequence if status and status.database.state == "replica" else 0

    cluster.launch(2)
    await until(applied, "the follower", every=0.1)
    began = trio.current_time()

    async def is_level() -> bool:
        return await applied() >= target

    await until(is_level, "the follower to catch up", seconds=3600, every=0.25)
    return trio.current_time() - began


async def _restore(store: Path) -> tuple[float, int]:
    """Return the seconds for which a restore has applied the log, and its process's peak memory in MiB."""
    async with planned(1, SETTINGS) as restored:
        command = [sys.executable, "-m", "wolfscale", "restore", str(store), *config_of(restored, 1)]

        def run() -> tuple[float, int]:
            times, peak = {}, 0
            with subprocess.Popen(
                command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True
            ) as process:
                for line in process.stderr:
                    times[line.split()[0]] = time.monotonic()
                    if line.startswith("removing"):
                        peak = int(
                            re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]
                        )
            assert process.returncode == 0
            return times["removing"] - times["applying"], peak >> 10

        return await trio.to_thread.run_sync(run)


async def _measure(cluster: ClusterUnderTest, store: Path, transactions: int, statements: str) -> list[str]:
    await cluster.wait_level()
    await cluster.terminate(2)
    # An uploader that finds an empty store takes a backup at once.
    await cluster.terminate(1)
    shutil.rmtree(store, ignore_errors=True)
    await trio.Path(store).mkdir()
    cluster.launch(1)
    await cluster.wait_writable()
    await until(lambda: list(store.glob("*/manifests/*.json")), "a backup", seconds=600, every=1)
    await _write(cluster, transactions, statements)
    await wait_uploaded(cluster, 1)
    [directory] = cluster_directories(Remote(target=str(store)))
    stored = size_of(read_catalog(directory).files)
    follower_seconds = await _catch_up(cluster)
    seconds, memory = await _restore(store)
    figures = (follower_seconds, seconds)
    return [
        f"{stored / 1e6:.0f} MB",
        *(f"{each:.1f} s" for each in figures),
        f"{follower_seconds / seconds:.2f}",
        f"{memory} MiB",
    ]


async def main() -> None:
    """Print the table "A restore" of bench/RESULTS.md."""
    with tempfile.TemporaryDirectory() as directory:
        store = Path(directory, "store")
        own = {1: backing_up(str(store), archive_every_seconds=10), 2: {"node": {"voter": False}}}
        cluster = ClusterUnderTest(nodes=2, settings=SETTINGS, node_settings=own)
        try:
            await cluster.start()
            await _fill(cluster)
            print("| transactions | stored log | follower | restore | times as fast | memory |")
            print("|---|--:|--:|--:|--:|--:|")
            for name, transactions, statements in LOGS:
                cells = await _measure(cluster, store, transactions, statements)
                print("|", " | ".join([f"{transactions:,} of {name}", *cells]), "|", flush=True)
        finally:
            await cluster.stop()
            cluster.remove_files()


if __name__ == "__main__":
    # Tests keep their data in memory while there is room, which would hold for only one of the two.
    with patch("tests.support.cluster.under_test.roomy_place", tempfile.gettempdir):
        trio.run(main)
