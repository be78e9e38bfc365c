"""In the tour's last step a table is dropped by mistake, and a point-in-time restore recovers it."""

import shutil
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Protocol

import trio

from wolfscale.demo.cluster import DemoCluster, Reporter
from wolfscale.demo.errors import StepFailedError
from wolfscale.demo.plan import ClusterPlan
from wolfscale.demo.servers import Row
from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid

_WAIT_SECONDS = 60.0
_POLL_SECONDS = 0.1


class Guide(Protocol):
    """The restore step uses this subset of a `Tour`."""

    @property
    def cluster(self) -> DemoCluster:
        """Return the cluster on which the tour runs."""

    @property
    def say(self) -> Reporter:
        """Return the function that prints a line."""

    async def run(self, number: int, *statements: str) -> list[tuple[Row, ...]]:
        """Run statements through a node, and return the rows of each."""


async def restore_dropped_table(tour: Guide) -> str:
    """Take a backup, write more, drop a table, and restore a new cluster to just before the DROP."""
    cluster = tour.cluster
    leader = await cluster.wait_writable()
    follower = next(number for number in cluster.numbers if number != leader)
    directory = cluster.plan.directory / "restored"
    shutil.rmtree(directory, ignore_errors=True)  # left over from an earlier tour
    archive, backup = directory / "archive", directory / "backup"
    config = ("--config", str(cluster.node(follower).config_path))
    async with _archiving(archive, config):
        await _wolfscale("backup", str(backup), *config)
        tour.say(f"    a backup of {cluster.node(follower).name}, while the log is kept")
        last_guest = "INSERT INTO guests (name) VALUES ('Mary')"
        results = await tour.run(leader, last_guest, "SELECT @@gtid_binlog_pos", "DROP TABLE notes")
        [(before,)] = results[1]
        dropped = await _find_drop(archive, after=parse_gtid(str(before)))
    tour.say(f"    one more guest, then DROP TABLE notes: transaction {dropped}")
    restored = DemoCluster(ClusterPlan.with_free_ports(directory, 1), access=cluster.access)
    restored.plan.write()
    node = restored.node(1)
    options = ("--archive", str(archive), "--until", dropped, "--config", str(node.config_path))
    await _wolfscale("restore", str(backup), *options)
    try:
        await restored.start()
        [[(guests,)], [(notes,)]] = await restored.on_writable(
            ["SELECT COUNT(*) FROM demo.guests WHERE name = 'Mary'", "SELECT COUNT(*) FROM demo.notes"]
        )
    finally:
        await restored.stop()
    if guests != 1 or not notes:
        raise StepFailedError(f"the new cluster has {guests} of the last guest and {notes} notes")
    return f"a new cluster has the last guest, and the table with its {notes} notes"


async def _find_drop(archive: Path, *, after: Gtid) -> str:
    """Wait until the archive has a DROP TABLE later than `after`, and return its GTID."""
    with trio.fail_after(_WAIT_SECONDS):
        while True:
            found = await _wolfscale("archive", "find", str(archive), "drop table", may_fail=True)
            if found:
                dropped = found.splitlines()[-1].split()[2]
                if parse_gtid(dropped).sequence > after.sequence:
                    return dropped
            await trio.sleep(_POLL_SECONDS)


@asynccontextmanager
async def _archiving(archive: Path, config: tuple[str, ...]) -> AsyncIterator[None]:
    process = await trio.lowlevel.open_process(
        [sys.executable, "-m", "wolfscale", "archive", str(archive), *config], stderr=subprocess.DEVNULL
    )
    try:
        yield
    finally:
        with trio.CancelScope(shield=True):
            process.terminate()
            await process.wait()


async def _wolfscale(*arguments: str, may_fail: bool = False) -> str:
    """Run a `wolfscale` command and return its output, or "" if it fails and `may_fail` is set.

    Raises:
        StepFailedError: the command fails and `may_fail` is not set.
    """
    done = await trio.run_process(
        [sys.executable, "-m", "wolfscale", *arguments], capture_stdout=True, capture_stderr=True, check=False
    )
    if done.returncode and not may_fail:
        raise StepFailedError(f"wolfscale {arguments[0]}: {done.stderr.decode(errors='replace').strip()}")
    return done.stdout.decode() if not done.returncode else ""
