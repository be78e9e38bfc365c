"""A node measures how long its disk and its processor keep it waiting, and how much it uses them itself."""

import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

import trio

from wolfscale.cluster.status.recorder import Rates
from wolfscale.common.reports.histogram import Histogram
from wolfscale.common.tasks.timers import next_aligned
from wolfscale.host.processors import processor_seconds
from wolfscale.replication.members.slowness import Measurement, Resource

SAMPLE_SECONDS = 1.0
PROBE_SECONDS = 0.02
"""This sleep outlasts the slice of time that a throttled process gets, so the process wakes up late."""


class DelayMeter:
    """A meter takes the samples by which a member is compared with the others.

    Args:
        syncs: the durations of the log's syncs. All members write the same log, so these are comparable.
        process_ids: a function that returns the ids of the member's processes, with MariaDB's.
        cores: the number of cores that the member may use.
    """

    def __init__(self, syncs: Histogram, process_ids: Callable[[], Iterable[int]], cores: float) -> None:
        self._syncs = syncs
        self._process_ids = process_ids
        self._cores = cores
        self._rates = Rates()

    async def measure(self) -> dict[Resource, Measurement]:
        """Return the measurements of the next second or so; none for the disk if no sync ends."""
        delay = await loop_delay(next_aligned(SAMPLE_SECONDS) - trio.current_time())
        if delay < SAMPLE_SECONDS:  # otherwise a second sleep would only postpone the result
            delay = await loop_delay(PROBE_SECONDS)
        ids = list(self._process_ids())
        totals = {
            "processor": sum(map(processor_seconds, ids)) / self._cores,
            "bytes": sum(map(_disk_bytes, ids)),
            "syncs": self._syncs.count,
            "sync_seconds": self._syncs.total,
        }
        rates = {name: rate or 0.0 for name, rate in self._rates.since(time.monotonic(), totals).items()}
        found = {Resource.PROCESSOR: Measurement(delay_seconds=delay, use=rates["processor"])}
        if rates["syncs"]:
            seconds = rates["sync_seconds"] / rates["syncs"]
            found[Resource.DISK] = Measurement(delay_seconds=seconds, use=rates["bytes"])
        return found


async def loop_delay(seconds: float) -> float:
    """Return by how many seconds a sleep ends late, apart from this process's own work."""
    began, worked = time.monotonic(), time.process_time()
    await trio.sleep(max(0.0, seconds))
    return max(0.0, time.monotonic() - began - max(seconds, time.process_time() - worked))


def _disk_bytes(process_id: int) -> int:
    """Return the bytes of a process's disk I/O, or 0 if it has ended or is another user's."""
    with suppress(OSError):
        lines = Path(f"/proc/{process_id}/io").read_bytes().splitlines()
        return sum(int(line.split()[1]) for line in lines if line.startswith((b"read_bytes", b"write_bytes")))
    return 0
