"""These functions align the periodic timers of a process, so that an idle process wakes once for all.

Waking a process costs more than most polls do, since its caches are cold by then.
"""

import math

import trio


def next_aligned(seconds: float) -> float:
    """Return the multiple of `seconds` on trio's clock that lies between 0.5 and 1.5 periods from now.

    A caller that asks again after a short poll gets a deadline exactly one period later.
    """
    return math.ceil(trio.current_time() / seconds + 0.5) * seconds


async def sleep_aligned(seconds: float) -> None:
    """Sleep for about `seconds`, until the aligned deadline that `next_aligned` returns."""
    await trio.sleep_until(next_aligned(seconds))
