"""A process shows its watcher that its event loop turns, and writes its stack when it is ended."""

import faulthandler
import itertools
import os
import signal
import sys
from collections.abc import Awaitable, Callable

import trio

from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.host.hangs import STEP_SECONDS
from wolfscale.host.heartbeat import STACK_SIGNAL, Heartbeat


async def beat(heartbeat: Heartbeat, stack_descriptor: int) -> None:
    """Beat until cancelled; meanwhile `STACK_SIGNAL` writes the stack to a descriptor."""
    # This handler needs no interpreter lock. The signal's default action follows it, and ends the process.
    faulthandler.register(STACK_SIGNAL, stack_descriptor, chain=True)
    try:
        for count in itertools.count(1):
            heartbeat.publish(count)
            await sleep_aligned(STEP_SECONDS)
    finally:
        heartbeat.publish(0)
        faulthandler.unregister(STACK_SIGNAL)


def ignore_interrupts() -> None:
    """Leave it to the node to end this child; Ctrl-C and SIGHUP may go to the whole group or service."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)


async def as_child(main: Callable[[], Awaitable[None]]) -> None:
    """Run the main task of a process that `watched_child` has started."""
    heartbeat = Heartbeat(int(sys.argv[1]))
    os.set_inheritable(heartbeat.descriptor, False)
    trio.lowlevel.spawn_system_task(beat, heartbeat, heartbeat.descriptor)
    await main()
