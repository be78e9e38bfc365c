"""A node ends a Python child process that hangs, and logs where it stood; its owner starts another."""

import signal
import subprocess
import sys
from collections import deque
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, closing

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.host.children import Child, spawn
from wolfscale.host.hangs import STEP_SECONDS, Silence, activity_of
from wolfscale.host.heartbeat import OF_CHILD, STACK_SIGNAL, Heartbeat

log = logs.logger("wolfscale.app.watchdog")

STACK_SECONDS = 5.0
MEMORY_BEATS, MEMORY_SAMPLES = 10, 60
"""A child's usual memory is the least of ten minutes, so many sessions do not pass for a long statement."""


@asynccontextmanager
async def watched_child(
    module: str, *, limit_seconds: float, stdout: int = subprocess.DEVNULL, descriptors: Sequence[int] = ()
) -> AsyncIterator[Child]:
    """Run a module that uses `as_child`, with a pipe as its input, and kill it at the end of the block.

    Raises:
        OSError: the process cannot be started.
    """
    with closing(Heartbeat.create(OF_CHILD)) as heartbeat:
        child = spawn(
            [sys.executable, "-m", module, str(heartbeat.descriptor)],
            stdin=subprocess.PIPE,
            stdout=stdout,
            stderr=None,
            pass_descriptors=(*descriptors, heartbeat.descriptor),
        )
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_watch, module, child, heartbeat, limit_seconds)
                yield child
                nursery.cancel_scope.cancel()
        except BaseExceptionGroup as group:
            # The owner expects its own exception, without this nursery's group around it.
            if len(group.exceptions) == 1:
                raise group.exceptions[0] from group.exceptions[0].__cause__
            raise
        finally:
            await child.end()


async def _watch(module: str, child: Child, heartbeat: Heartbeat, limit_seconds: float) -> None:
    silence = Silence(limit_seconds, 0)
    sizes_mb: deque[float] = deque(maxlen=MEMORY_SAMPLES)
    while True:
        await sleep_aligned(STEP_SECONDS)
        if (count := heartbeat.count()) != silence.count:
            if count % MEMORY_BEATS == 0 and (activity := activity_of(child.pid)):
                sizes_mb.append(activity.memory_mb)
            usual_mb = min(sizes_mb) if len(sizes_mb) == MEMORY_SAMPLES else 0.0
            silence = Silence(limit_seconds, count, usual_mb)
        elif silence.step(activity_of(child.pid)):
            break
    child.send_signal(STACK_SIGNAL)
    child.send_signal(signal.SIGCONT)
    # The owner leaves its block as soon as the child exits.
    with trio.CancelScope(shield=True, deadline=trio.current_time() + STACK_SECONDS):
        await child.wait()
    child.send_signal(signal.SIGKILL)
    log.warning(
        "ended a process that did not respond", program=module, pid=child.pid, stack=heartbeat.stack() or None
    )
