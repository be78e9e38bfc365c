"""Work on long SQL runs in a thread, so that it delays no other session.

Lengths within a factor of four share one thread. So SQL waits only behind SQL of about its own length, and
many long statements at once take the memory of few.
"""

import sys
from collections import defaultdict
from collections.abc import Callable

import trio

from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES

_SWITCH_SECONDS = 0.0002
"""The loop waits this long for the interpreter lock after each system call; Python's default is 5 ms."""
_USUAL_SWITCH_SECONDS = sys.getswitchinterval()


class _Threads:
    def __init__(self) -> None:
        self.limiters: defaultdict[int, trio.CapacityLimiter] = defaultdict(lambda: trio.CapacityLimiter(1))
        self.callers = 0


_threads = trio.lowlevel.RunVar[_Threads | None]("threads for long SQL", None)


async def apart[Result](sql: bytes, work: Callable[[], Result], *, abandons: bool = True) -> Result:
    """Return the result of some work on SQL, which is done at once if the SQL is short.

    Args:
        sql: the SQL that the work reads.
        work: the work.
        abandons: whether a cancellation returns before the work ends; if so, the work may change nothing.
    """
    if len(sql) <= MAX_WHOLE_BYTES:
        return work()
    if (threads := _threads.get()) is None:
        _threads.set(threads := _Threads())
    limiter = threads.limiters[len(sql).bit_length() // 2]
    threads.callers += 1
    sys.setswitchinterval(_SWITCH_SECONDS)
    try:
        return await trio.to_thread.run_sync(work, abandon_on_cancel=abandons, limiter=limiter)
    finally:
        threads.callers -= 1
        if not threads.callers:
            sys.setswitchinterval(_USUAL_SWITCH_SECONDS)
