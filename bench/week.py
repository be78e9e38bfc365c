"""This benchmark runs an ordinary week on a table that is ten times the buffer pool, at several sizes.

A client writes to another table throughout. The data is on disk, and needs about ten times its size there.
"""

import argparse
import itertools
import re
import sys
import tempfile
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

import trio

from bench import page
from tests.support.cluster.backups import backing_up, planned
from tests.support.cluster.commands import config_of
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.held_alters import on_server
from tests.support.waiting import until
from wolfscale.demo.cluster import Part
from wolfscale.demo.conditions import serving
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError

ROWS_IN_GB, LOAD_ROWS = 1_800_000, 20_000
LONGEST_SECONDS = 3600
SCHEMA = (
    "CREATE TABLE demo.sales (id INT PRIMARY KEY, buyer INT, state INT, remark VARCHAR(500))",
    "CREATE TABLE demo.ticks (id INT PRIMARY KEY)",
)
_REMARK = "REPEAT(CONCAT(MD5(seq), MD5(-seq), MD5(seq + 0.5)), 5)"
TOTALS = "SELECT COUNT(*), SUM(state), (SELECT COUNT(*) FROM demo.ticks) FROM demo.sales"


@dataclass(frozen=True, slots=True, kw_only=True)
class Figures:
    """A step has a duration, a longest time without a small write, and a peak of the nodes' memory."""

    seconds: float
    pause_seconds: float
    node_mib: int


class Week:
    """A week owns one cluster's steps, each of which begins at once after the one before it."""

    def __init__(self, cluster: ClusterUnderTest, rows: int) -> None:
        self.figures: dict[str, Figures] = {}
        self._cluster = cluster
        self._rows = rows
        self._ticks = 0
        self._leader = self._entrance = self._other = 0

    async def run(self) -> None:
        """Take all steps, and check the rows of each member and of the restored copy."""
        cluster, tenth = self._cluster, self._rows // 10
        await cluster.on_writable(SCHEMA)
        await self._step("load", self._load)
        await self._step("`DELETE` of a tenth", self._send, f"DELETE FROM sales WHERE id <= {tenth}")
        await self._step("then `ADD INDEX`", self._send, "ALTER TABLE sales ADD INDEX (buyer)")
        await self._step("then the leader is killed", self._fail_over)
        await self._step("it returns", self._start, self._leader)
        await self._step(
            "`UPDATE` of a tenth", self._send, f"UPDATE sales SET state = 1 WHERE id > {9 * tenth}"
        )
        await self._step("then the leader is killed again", self._fail_over)
        await self._step("it returns again", self._start, self._leader)
        await self._step("a clone to a new disk", self._replace_disk)
        await self._step("a comparison", _wolfscale, "verify", "--percent=100", *config_of(cluster, 1))
        backup = str(cluster.plan.directory / "backup")
        await self._step("a backup", _wolfscale, "backup", backup, *config_of(cluster, self._other))
        async with planned(1, {"database": cluster.plan.settings["database"]}) as restored:
            await self._step("its restore", _wolfscale, "restore", backup, *config_of(restored, 1))
            await restored.start()
            assert (await _totals(restored, 1))[:2] == [9 * tenth, tenth]
        await cluster.wait_level()
        for number in cluster.numbers:
            assert await _totals(cluster, number) == [9 * tenth, tenth, self._ticks]

    async def _step(self, name: str, action: Callable[..., Awaitable[None]], *arguments: object) -> None:
        cluster = self._cluster
        self._leader = await cluster.wait_writable()
        followers = cluster.followers(self._leader)
        self._entrance, self._other = sorted(followers, key=cluster.is_running, reverse=True)
        times, peaks, is_over = [trio.current_time()], [0], trio.Event()

        async def tick(client: Connection) -> None:
            while not is_over.is_set():
                await trio.sleep(0.1)
                try:
                    await client.query(f"INSERT INTO ticks VALUES ({self._ticks})")
                except ServerError as error:
                    if error.errno != Errno.OPTION_PREVENTS_STATEMENT:  # no leader, and so not executed
                        raise
                else:
                    self._ticks += 1
                    times.append(trio.current_time())
                peaks.append(_node_mib(cluster))

        async with await cluster.clients.open(self._entrance) as client, trio.open_nursery() as nursery:
            nursery.start_soon(tick, client)
            await action(*arguments)
            seconds = trio.current_time() - times[0]
            is_over.set()
        pause = max(after - before for before, after in itertools.pairwise([*times, trio.current_time()]))
        self.figures[name] = Figures(seconds=seconds, pause_seconds=pause, node_mib=max(peaks))
        print(f"{name}: {seconds:.1f} s, no write for {pause:.1f} s, {max(peaks)} MiB", file=sys.stderr)

    async def _send(self, *statements: str) -> None:
        async with await self._cluster.clients.open(self._entrance) as client:
            for statement in statements:
                await client.query(statement)

    async def _load(self) -> None:
        parts = (
            f"seq_{done + 1}_to_{min(done + LOAD_ROWS, self._rows)}"
            for done in range(0, self._rows, LOAD_ROWS)
        )
        await self._send(
            *(f"INSERT INTO sales SELECT seq, CRC32(seq) % 50000, 0, {_REMARK} FROM {part}" for part in parts)
        )

    async def _fail_over(self) -> None:
        self._cluster.kill(self._leader, Part.BOTH)
        ticks = self._ticks + 2  # one response may be on its way
        await until(lambda: self._ticks >= ticks, "a write on the next leader", seconds=LONGEST_SECONDS)

    async def _start(self, number: int) -> None:
        """Start a node, and wait until all members serve and have caught up."""
        cluster = self._cluster
        cluster.launch(number)

        async def is_whole() -> bool:
            found = await cluster.statuses()
            return serving(*cluster.numbers)(found) and all(
                (each.applied.lag_seconds or 0) < 2 for each in found.values()
            )

        await until(is_whole, "all members to catch up", seconds=LONGEST_SECONDS, every=0.5)

    async def _replace_disk(self) -> None:
        self._cluster.kill(self._other, Part.BOTH)
        await trio.to_thread.run_sync(self._cluster.wipe, self._other)
        await self._start(self._other)


async def _totals(cluster: ClusterUnderTest, number: int) -> list[int]:
    async with await on_server(cluster, number)() as server:
        return [int(value) for value in (await server.query(TOTALS)).rows[0]]


async def _wolfscale(*arguments: str) -> None:
    command = [sys.executable, "-m", "wolfscale", *arguments]
    done = await trio.run_process(command, capture_stdout=True, capture_stderr=True, check=False)
    assert done.returncode == 0, (done.stdout + done.stderr).decode()


def _node_mib(cluster: ClusterUnderTest) -> int:
    """Return the resident memory of the largest node's process."""
    found = [0]
    for number in filter(cluster.is_running, cluster.numbers):
        with suppress(OSError):
            status = Path(f"/proc/{cluster.process_id(number)}/status").read_text(encoding="utf-8")
            found += map(int, re.findall(r"VmRSS:\s+(\d+) kB", status))
    return max(found) >> 10


async def _week(gigabytes: float) -> dict[str, Figures]:
    # A redo log in proportion to the smaller pool would be overwritten during a backup.
    database = {"buffer_pool_mb": max(32, int(100 * gigabytes)), "options": ["--innodb-log-file-size=512M"]}
    with tempfile.TemporaryDirectory() as store:
        settings = {"database": database, **backing_up(store, archive_every_seconds=60)}
        async with planned(3, settings) as cluster:
            await cluster.start()
            week = Week(cluster, round(gigabytes * ROWS_IN_GB / 10) * 10)
            await week.run()
    return week.figures


async def main(sizes: list[float]) -> None:
    """Print the table "A week" of bench/RESULTS.md."""
    weeks = [await _week(gigabytes) for gigabytes in sizes]
    print("| seconds |", " ".join(f"{size:g} GB | no write |" for size in sizes))
    print("|---|" + "--:|--:|" * len(sizes))
    print(
        page.rows(
            [name, *(f"{week[name].seconds:.1f} | {week[name].pause_seconds:.1f}" for week in weeks)]
            for name in weeks[0]
        )
    )
    print("The largest node, in MiB:", *(max(step.node_mib for step in week.values()) for week in weeks))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("gigabytes", type=float, nargs="*", default=[0.5, 5])
    # Tests keep their data in memory while there is room, which would hold for the smaller size only.
    with patch("tests.support.cluster.under_test.roomy_place", tempfile.gettempdir):
        trio.run(main, parser.parse_args().gigabytes)
