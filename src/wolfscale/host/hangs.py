"""A watcher decides whether another process hangs, by the time that this one could have used to respond.

No clock is read. The watcher counts its own steps, so a pause of the whole machine is one step. A process
that computes is charged its processor time, and one that waits for a core or a disk is charged nothing.
"""

import os
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from wolfscale.host.heartbeat import Heartbeat

STEP_SECONDS = 1.0
"""A process beats this often, and its watcher looks this often."""
SERVICE_SECONDS = 60.0
"""This is the limit of a node and of a standalone proxy."""
USUAL_MB = 100
SECONDS_PER_MB = 1.0
"""A process may compute this much longer for each MiB beyond its usual memory, at least `USUAL_MB`.

Work on a long statement or a large row, and a garbage collection, take time in proportion to their memory.
The worst known case is a statement of 64 MiB of empty comments, which takes a third of this.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Activity:
    """The kernel reports this of a process.

    Attributes:
        states: each thread's state as in proc(5), the main thread's first.
        processor_seconds: the time that all threads have computed.
        memory_mb: the resident memory.
    """

    states: str
    processor_seconds: float
    memory_mb: float


def activity_of(pid: int) -> Activity | None:
    """Return what a process is doing, or None if the kernel does not tell."""
    try:
        fields = _fields(Path(f"/proc/{pid}"))
        states = fields[0]
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                states += _fields(thread)[0]
    except OSError:
        return None
    return Activity(
        states=states.decode(),
        processor_seconds=(int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"),
        memory_mb=int(fields[21]) * os.sysconf("SC_PAGE_SIZE") / (1 << 20),
    )


def _fields(directory: Path) -> list[bytes]:
    return (directory / "stat").read_bytes().rpartition(b")")[2].split()


class Silence:
    """This class adds up what a process is charged since its last beat.

    Args:
        limit_seconds: the charge at which the process hangs.
        count: the number of that beat; at 0 the process is starting, and may compute for any time.
        usual_mb: the least memory that the process has lately had, if the watcher knows it.
    """

    def __init__(self, limit_seconds: float, count: int, usual_mb: float = 0.0) -> None:
        self.count = count
        self._limit_seconds = limit_seconds
        self._usual_mb = max(usual_mb, USUAL_MB)
        self._last: Activity | None = None
        self._blocked_seconds = self._busy_seconds = self._extra_mb = 0.0

    def step(self, now: Activity | None) -> bool:
        """Note one step without a beat, and return whether the process hangs."""
        last, self._last = self._last, now
        if now is None or last is None or now.states[0] == "D":
            return False
        self._extra_mb = max(self._extra_mb, now.memory_mb - self._usual_mb)
        if used := now.processor_seconds - last.processor_seconds:
            # A guest may book the pause of its virtual machine as processor time.
            self._busy_seconds += min(used, STEP_SECONDS) if self.count else 0
        elif set(now.states) <= {"S", "T"}:
            # Any thread that waits for a core or a disk may hold the interpreter lock.
            self._blocked_seconds += STEP_SECONDS
        busy_seconds = self._busy_seconds - self._extra_mb * SECONDS_PER_MB
        return max(self._blocked_seconds, busy_seconds) >= self._limit_seconds


def hangs(pid: int, heartbeat: Heartbeat, limit_seconds: float) -> bool:
    """Block until a process beats, ends or hangs, and return whether it hangs; one that starts does not."""
    silence = Silence(limit_seconds, heartbeat.count())
    while True:
        time.sleep(STEP_SECONDS)
        if not 0 < heartbeat.count() == silence.count or (activity := activity_of(pid)) is None:
            return False
        if silence.step(activity):
            return True
