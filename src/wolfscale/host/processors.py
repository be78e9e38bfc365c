"""This module measures how much of its cores a member uses, and how much is left for further work."""

import math
import os
import time
from collections.abc import Callable, Iterable, Set
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from wolfscale.host.resources import own_resources

LIMITS_SECONDS = 2.0
"""A container's quota may change, so a member that works reads it again after this time."""
_IDLE_CORES = 0.05
_STAT = Path("/proc/stat")
_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")


class Use(NamedTuple):
    """A use describes the time between two samples.

    Attributes:
        cores: the number of cores that the member may use.
        own: the share of them that its processes have used.
        room: the share that they could have used besides, since it was neither theirs nor another program's.
    """

    cores: float
    own: float
    room: float


def processor_seconds(process_id: int) -> float:
    """Return the time that all threads of a process have run, or 0 if it has ended."""
    with suppress(OSError):
        # This is the clock that clock_getcpuclockid(3) returns. /proc would round to 10 ms.
        return time.clock_gettime(~process_id << 3 | 2)
    return 0.0


def spare_seconds(cores: Set[int], stat: Path = _STAT) -> float:
    """Return the time in which these cores were idle or ran work of a low priority; NaN if it is unknown."""
    names = {b"cpu%d" % core for core in cores}
    with suppress(OSError, ValueError, IndexError):
        rows = [row for row in map(bytes.split, stat.read_bytes().splitlines()) if row and row[0] in names]
        if len(rows) == len(names):  # LXCFS numbers a container's cores anew.
            return sum(int(row[2]) + int(row[4]) + int(row[5]) for row in rows) / _TICKS_PER_SECOND
    return math.nan


class ProcessorMeter:
    """A meter samples the use of the processors by a member, whose processes a function lists."""

    def __init__(self, process_ids: Callable[[], Iterable[int]]) -> None:
        self._process_ids = process_ids
        self._cores, self._cores_at = 1.0, -math.inf
        self._at, self._affinity = time.monotonic(), set[int]()
        self._used: dict[int, float] = {}
        self._spare = math.nan

    def sample(self) -> Use:
        """Return the use since the last call."""
        before, used_before, spare_before, affinity = self._at, self._used, self._spare, self._affinity
        self._at, self._affinity = time.monotonic(), os.sched_getaffinity(0)
        self._used = {id: processor_seconds(id) for id in self._process_ids()}
        seconds = self._at - before
        used = sum(max(0.0, total - used_before.get(id, total)) for id, total in self._used.items()) / seconds
        is_working = used > _IDLE_CORES
        self._spare = spare_seconds(self._affinity) if is_working else math.nan
        if is_working and self._at > self._cores_at + LIMITS_SECONDS:
            self._cores, self._cores_at = own_resources().cores, self._at
        room, spare = self._cores - used, (self._spare - spare_before) / seconds
        if affinity == self._affinity and spare < room:
            room = spare
        return Use(cores=self._cores, own=used / self._cores, room=max(0.0, room) / self._cores)
