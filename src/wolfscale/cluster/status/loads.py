"""A node measures how busy its own process and its proxy workers are.

Each of them serves in one thread, so it is saturated when that thread never sleeps. Processor time alone
would hide this on a full machine or under a quota, so the time in which the thread waits for a core counts
too. The kernel reports both (Documentation/scheduler/sched-stats.rst), even for a worker that is stuck.
"""

from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path

from wolfscale.replication.members.notice import Load

WINDOW_SECONDS = 30
"""A load is the mean over this time, so that a burst or a start is not taken for saturation."""

Times = tuple[float, float]
"""A thread has run for these seconds, and waited for a core for these."""


def thread_times(process_id: int) -> Times | None:
    """Return the times of a process's main thread; None if it has ended, or the kernel does not keep them."""
    try:
        running, waiting, *_ = Path(f"/proc/{process_id}/schedstat").read_bytes().split()
        return int(running) / 1e9, int(waiting) / 1e9
    except OSError, ValueError:
        return None


class Loads:
    """This class keeps the recent times of some processes, and derives their loads.

    Args:
        times: the function that reads the times of a process.
    """

    def __init__(self, times: Callable[[int], Times | None] = thread_times) -> None:
        self._times = times
        self._samples: dict[int, deque[tuple[float, float, float]]] = {}

    def measure(self, now: float, process_ids: Sequence[int | None]) -> list[Load]:
        """Sample each process and return its load, which is 0 if unknown; forget all other processes."""
        self._samples = {id: self._samples.get(id, deque()) for id in process_ids if id is not None}
        return [Load() if id is None else self._measure(now, id) for id in process_ids]

    def _measure(self, now: float, process_id: int) -> Load:
        if (times := self._times(process_id)) is None:
            return Load()
        samples = self._samples[process_id]
        samples.append((now, *times))
        while len(samples) > 1 and now - samples[1][0] >= WINDOW_SECONDS:
            samples.popleft()
        seconds, running, waiting = (
            last - first for first, last in zip(samples[0], samples[-1], strict=True)
        )
        seconds = max(seconds, WINDOW_SECONDS)
        # The kernel adds a wait when it ends, so a share can come out a little above 1.
        return Load(
            busy=round(min(1.0, (running + waiting) / seconds), 2),
            waiting=round(min(1.0, waiting / seconds), 2),
        )
