"""Pauses between looks that are repeated for ever: those of one process end together.

Waking a process costs more than most looks do, since its caches are cold by then.
"""

import math

import trio


def next_aligned(seconds: float) -> float:
    """The multiple of so many seconds on trio's clock that is between half and one and a half of them away.

    Who asks again after a short look gets one that is just so many seconds later.
    """
    return math.ceil(trio.current_time() / seconds + 0.5) * seconds


async def sleep_aligned(seconds: float) -> None:
    """Sleep until the `next_aligned`."""
    await trio.sleep_until(next_aligned(seconds))
