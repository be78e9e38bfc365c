"""A member finds out whether its machine is full, and how many reads it lets run at once meanwhile.

On a full machine each step of a commit queues for a core behind all running reads, and the reads of other
nodes wait for that commit. Fewer running reads shorten that queue, and cost nothing while the cores stay
busy. So the limit is one read for each core, and grows as soon as it leaves cores idle: reads may wait for
a disk or a lock, or all come through a few of the workers.
"""

import math
from collections.abc import Callable

import trio

from wolfscale.cluster.announcement import Announcement
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.host.processors import Use
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers

SAMPLE_SECONDS = 0.25
FULL_ROOM, STILL_FULL_ROOM = 0.1, 0.2
"""A machine is full when less than the first share of its cores is left, and until the second is."""
MIN_OWN_USE = 0.5
"""Below this share, other programs fill the machine, and would only take what the member holds back."""
MAX_WASTE, WASTEFUL_SAMPLES = 0.05, 3
"""The limit is too low if reads wait for their turn while this share of the cores is left, so often in a row.

One sample of a saturated machine may show a tenth as left, so one suffices only from `STILL_FULL_ROOM` on.
"""
MAX_TURNS_PER_CORE = 4096
"""The limit grows no further for a worker that hangs with reads in its queue."""
PROBE_SECONDS = 5.0
"""A limit that had to grow is halved after this time, to see whether the reads have changed."""


class Fullness:
    """This class concludes from each sample whether the machine is full. It does no I/O.

    Attributes:
        is_full: whether further work would have to wait for a core.
    """

    def __init__(self) -> None:
        self.is_full = False
        self._wasteful_samples = 0
        self._cores, self._turns_per_core, self._changed_at = 1.0, 1, -math.inf

    def add(self, use: Use, now: float, *, has_queue: bool) -> None:
        """Take a sample, at whose end reads were waiting for their turn if `has_queue`."""
        self._cores = use.cores
        is_held_back = has_queue and self._turns_per_core < MAX_TURNS_PER_CORE
        is_own = use.own >= MIN_OWN_USE
        self._wasteful_samples = self._wasteful_samples + 1 if is_held_back and use.room > MAX_WASTE else 0
        is_wasteful = self._wasteful_samples >= WASTEFUL_SAMPLES or use.room >= STILL_FULL_ROOM
        if is_held_back and (is_wasteful or not is_own):
            self._turns_per_core, self._changed_at = 2 * self._turns_per_core, now
        elif now >= self._changed_at + PROBE_SECONDS and self._turns_per_core > 1:
            self._turns_per_core, self._changed_at = self._turns_per_core // 2, now
        has_room = use.room >= (STILL_FULL_ROOM if self.is_full else FULL_ROOM)
        self.is_full = is_held_back or (is_own and not has_room)

    def turns(self, workers: int) -> int:
        """Return how many slow reads each of so many workers may run at once, or 0 for any number."""
        return self._turns_per_core * math.ceil(self._cores / max(workers, 1)) if self.is_full else 0


async def watch_fullness(
    sample: Callable[[], Use], numbers: SharedNumbers, announcement: Announcement, publish: Callable[[], None]
) -> None:
    """Tell the workers their limit, and the other members whether this one is full, until cancelled."""
    fullness, workers = Fullness(), len(numbers.queued) - 1
    try:
        while True:
            await sleep_aligned(SAMPLE_SECONDS)
            fullness.add(sample(), trio.current_time(), has_queue=any(numbers.queued))
            numbers.turns[0] = fullness.turns(workers)
            if announcement.is_full != fullness.is_full:
                announcement.is_full = fullness.is_full
                publish()
    finally:
        numbers.turns[0], announcement.is_full = 0, False
