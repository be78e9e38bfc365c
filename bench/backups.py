"""This benchmark takes two weeks of backups, with 0.1 % of the rows changed each day, and restores some.

The rows are written past the log, so that the times are those of the backups alone. Its argument is the
size of the data in GB, by default 5.
"""

import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from unittest.mock import patch

import trio

from tests.support.cluster.backups import backing_up, planned, uploader_processes
from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until
from wolfscale.backup.store.clusters import cluster_directories, read_catalog
from wolfscale.backup.store.names import Manifest
from wolfscale.backup.store.rclone import Remote

TABLES, ROWS_A_GB, PART_ROWS = 10, 3_700_000, 185_000
DAYS, RESTORED_DAYS, RESTORES = 15, (1, 6, 7), 3
SETTINGS = {"database": {"buffer_pool_mb": 1024}, "cluster": {"verify_percent": 0}}
_COLUMNS = "id INT PRIMARY KEY, customer INT, a CHAR(32), b VARCHAR(200), KEY (customer)"
_ROW = "seq, CRC32(seq) % 5000, MD5(seq), CONCAT(SHA2(seq, 512), SHA1(seq))"
_FLUSH = "SET GLOBAL innodb_max_dirty_pages_pct = 0, innodb_io_capacity = 4000"
_DIRTY = "SHOW GLOBAL STATUS LIKE 'Innodb_buffer_pool_pages_dirty'"


async def _change(cluster: ClusterUnderTest, statements: list[str]) -> None:
    """Run statements, and wait until the pages have them, as they would after a day."""
    for statement in statements:
        await cluster.run_on(1, ["SET sql_log_bin = 0", statement], "demo")

    async def is_flushed() -> bool:
        return int((await cluster.query(1, _DIRTY))[0][1]) < 20

    await cluster.run_on(1, [_FLUSH])
    await until(is_flushed, seconds=600, every=0.2)
    await cluster.run_on(1, ["SET GLOBAL innodb_max_dirty_pages_pct = DEFAULT"])


async def _back_up(cluster: ClusterUnderTest, store: Path, *options: str) -> tuple[Manifest, int]:
    """Return a new backup, and the uploader's peak memory in MiB."""
    [process] = await until(lambda: uploader_processes(cluster, 1))
    await trio.Path(f"/proc/{process}/clear_refs").write_text("5")
    code, _, words = await wolfscale("backup", "now", *options, *config_of(cluster, 1))
    assert code == 0, words
    status = await trio.Path(f"/proc/{process}/status").read_text()
    [directory] = cluster_directories(Remote(target=str(store)))
    return read_catalog(directory).backups[-1], int(re.search(r"VmHWM:\s*(\d+)", status)[1]) >> 10


async def _restore(store: Path, backup: Manifest) -> tuple[float, int]:
    """Return the seconds of a whole restore, and its process's peak memory in MiB."""
    async with planned(1, SETTINGS) as restored:
        until_next = f"0-1-{backup.last.sequence + 1}"
        options = ("--backup", backup.name, "--until", until_next, *config_of(restored, 1))

        def run() -> tuple[float, int]:
            os.sync()
            began, peak = time.monotonic(), 0
            command = [sys.executable, "-m", "wolfscale", "restore", str(store), *options]
            with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
                for line in process.stderr:
                    if line.startswith(b"removing"):
                        status = Path(f"/proc/{process.pid}/status").read_text()
                        peak = int(re.search(r"VmHWM:\s*(\d+)", status)[1])
            assert process.returncode == 0
            return time.monotonic() - began, peak >> 10

        return await trio.to_thread.run_sync(run)


async def _two_weeks(store: Path, rows: int) -> list[tuple[Manifest, int]]:
    tables, taken = [f"t{number}" for number in range(TABLES)], []
    async with planned(1, SETTINGS | backing_up(str(store), archive_every_seconds=10)) as cluster:
        await cluster.start()
        await _back_up(cluster, store)
        parts = [f"seq_{at + 1}_to_{min(rows, at + PART_ROWS)}" for at in range(0, rows, PART_ROWS)]
        await _change(cluster, [f"CREATE TABLE {table} ({_COLUMNS})" for table in tables])
        await _change(cluster, [f"INSERT INTO {t} SELECT {_ROW} FROM {p}" for t in tables for p in parts])
        for day in range(DAYS):
            some = f"SELECT 1 + CRC32(MD5(seq + {day * rows})) % {rows} AS id FROM seq_1_to_{rows // 1000}"
            await _change(cluster, [f"UPDATE {t} JOIN ({some}) s USING (id) SET a = MD5(a)" for t in tables])
            taken.append(await _back_up(cluster, store, *(() if day % 7 else ("--full",))))
            print(f"day {day}: {taken[-1][0].stored_bytes / 1e6:.0f} MB", file=sys.stderr, flush=True)
    return taken


async def main() -> None:
    """Print the figures of "Differential backups" in bench/RESULTS.md."""
    gigabytes = float(sys.argv[1]) if sys.argv[1:] else 5
    with tempfile.TemporaryDirectory() as directory:
        store = Path(directory)
        taken = await _two_weeks(store, int(gigabytes * ROWS_A_GB / TABLES))
        stored = sum(size for name, size in Remote(target=directory).sizes().items() if "/backups/" in name)
        restores = {day: [] for day in RESTORED_DAYS}
        for day in RESTORED_DAYS * RESTORES:
            restores[day].append(await _restore(store, taken[day][0]))
    full, _ = taken[7]
    print(f"The data has {full.data_bytes / 1e9:.1f} GB.\n")
    print("| backup | size | time | uploader's memory | restore | restore's memory |")
    print("|---|--:|--:|--:|--:|--:|")
    for day, runs in restores.items():
        (backup, memory), seconds = taken[day], [each for each, _ in runs]
        kind = f"differential, day {day}" if backup.base else "full"
        print(
            f"| {kind} | {backup.stored_bytes / 1e6:,.0f} MB "
            f"| {backup.ended_at - backup.began_at:.0f} s | {memory} MiB "
            f"| {median(seconds):.1f} s ({min(seconds):.1f} to {max(seconds):.1f}) "
            f"| {max(peak for _, peak in runs)} MiB |"
        )
    share = stored / (DAYS * full.stored_bytes)
    print(f"\n{DAYS} backups and their hashes take {share:.0%} of the space of {DAYS} full ones.")


if __name__ == "__main__":
    with patch("tests.support.cluster.under_test.roomy_place", tempfile.gettempdir):
        trio.run(main)
