"""These helpers configure a cluster's automatic backups, and wait for its uploads."""

import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import trio

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import TIMEOUT, until
from wolfscale.api.models import BackupStatus
from wolfscale.demo.plan import Settings


def backing_up(target: str, **more: object) -> Settings:
    """Return the settings for backups to a target, with more keys of `[backup]`."""
    # The schedule's time is hours away, so that only the test's events lead to a backup.
    at_utc = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600))
    return {"backup": {"target": target, "archive_every_seconds": 1, "at_utc": at_utc, **more}}


@asynccontextmanager
async def planned(nodes: int, settings: Settings) -> AsyncIterator[ClusterUnderTest]:
    """Yield a cluster whose configuration is written, and which is not started yet."""
    cluster = ClusterUnderTest(nodes=nodes, settings=settings)
    cluster.plan.write()
    try:
        yield cluster
    except BaseException:
        for number in cluster.numbers:
            print(f"--- node-{number}\n{cluster.log_tail(number, 40)}")
        raise
    finally:
        with trio.CancelScope(shield=True):
            await cluster.stop()
        cluster.remove_files()


def uploader_processes(cluster: ClusterUnderTest, number: int) -> list[int]:
    node = cluster.process_id(number)
    children = Path(f"/proc/{node}/task/{node}/children").read_text().split()
    found = []
    for child in children:
        with suppress(OSError):
            if b"backups.process" in Path(f"/proc/{child}/cmdline").read_bytes():
                found.append(int(child))
    return found


async def wait_backup(
    cluster: ClusterUnderTest, number: int, holds: Callable[[BackupStatus], object]
) -> BackupStatus:
    """Wait until a node's status of the backups meets a condition, and return it."""
    backup = None

    async def got_there() -> bool:
        nonlocal backup
        backup = (await cluster.status_of(number)).backup
        return backup is not None and bool(holds(backup))

    await until(got_there, lambda: f"the backups are {backup!r}", seconds=2 * TIMEOUT, every=0.1)
    return backup


async def wait_uploaded(cluster: ClusterUnderTest, number: int) -> BackupStatus:
    """Wait until the store has all that was committed before the call."""
    now = time.time()
    return await wait_backup(
        cluster, number, lambda seen: (seen.restorable_to or 0) > now and not seen.problem
    )
