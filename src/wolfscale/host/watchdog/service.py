"""A node or a standalone proxy lets systemd's watchdog, or a liveness probe, see whether it hangs."""

import os
import sys
from collections.abc import Awaitable, Callable
from contextlib import closing

import trio

from wolfscale.common import logs
from wolfscale.host.children import spawn
from wolfscale.host.heartbeat import OF_SERVICE, Heartbeat
from wolfscale.host.watchdog.beating import beat

log = logs.logger("wolfscale.app.watchdog")

RESTART_SECONDS = 5.0
_STANDARD_ERROR = 2


async def as_service[*Arguments](main: Callable[[*Arguments], Awaitable[int]], *arguments: *Arguments) -> int:
    """Run the process's main task; what it does before it first awaits may take any time."""
    # MariaDB and rclone would tell systemd that the service is stopping whenever they do.
    address = os.environ.pop("NOTIFY_SOCKET", "")
    # The socket may be inherited from a service that merely started this process.
    is_service = os.environ.get("SYSTEMD_EXEC_PID") == str(os.getpid())
    # Unlike a nursery, a system task leaves the main task's exceptions as they are.
    trio.lowlevel.spawn_system_task(_be_watched, Heartbeat.create(OF_SERVICE), address if is_service else "")
    try:
        return await main(*arguments)
    finally:
        if address:  # A node may execute itself again.
            os.environ["NOTIFY_SOCKET"] = address


async def _be_watched(heartbeat: Heartbeat, address: str) -> None:
    with closing(heartbeat):
        async with trio.open_nursery() as nursery:
            if address:
                nursery.start_soon(_keep_watcher, heartbeat.descriptor, address)
            await beat(heartbeat, _STANDARD_ERROR)


async def _keep_watcher(descriptor: int, address: str) -> None:
    command = [sys.executable, "-m", "wolfscale.host.systemd_watchdog", str(descriptor), address]
    ends = logs.Repetition()
    while True:
        try:
            child = spawn(command, stderr=None, pass_descriptors=[descriptor])
            try:
                problem = f"it has exited with code {await child.wait()}"
            finally:
                await child.end()
        except OSError as error:
            problem = f"it cannot be started: {error}"
        if times := ends.times(problem):
            log.warning("the watchdog's process failed; starting another", reason=problem, times=times)
        await trio.sleep(RESTART_SECONDS)
