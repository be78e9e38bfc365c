"""This plugin of pytest kills every process that the tests have left behind, however pytest has ended.

A parent-death signal does not suffice: a paused node cannot act on it, and a server that changes its user
loses it. So a watcher outside pytest's session waits for pytest's end, and kills whatever bears its mark.

The mark is a random value of the limit on file locks, which Linux ignores (getrlimit(2)). All descendants
inherit it, and /proc shows it to everybody. A variable of the environment would have neither property.
"""

import contextlib
import os
import resource
import secrets
import select
import signal
import sys
from pathlib import Path

_RLIMIT_LOCKS = 10


def pytest_configure(config) -> None:
    is_worker = hasattr(config, "workerinput")
    if is_worker or resource.getrlimit(_RLIMIT_LOCKS)[1] != resource.RLIM_INFINITY:
        return
    mark = 2**61 + secrets.randbits(60)
    # The watcher must not bear the mark of a run around this one, whose watcher would kill it too early.
    _set_mark(resource.RLIM_INFINITY)
    from wolfscale.host.system_calls import pidfd_open  # noqa: PLC0415 - the watcher runs without packages

    pytest_end = pidfd_open(os.getpid())
    os.posix_spawn(
        sys.executable,
        [sys.executable, "-I", "-S", __file__, str(mark)],
        {},
        # Whoever reads pytest's output must not wait for the watcher.
        file_actions=[
            (os.POSIX_SPAWN_DUP2, pytest_end, 0),
            *((os.POSIX_SPAWN_OPEN, output, os.devnull, os.O_WRONLY, 0) for output in (1, 2)),
        ],
    )
    os.close(pytest_end)
    _set_mark(mark)


def _set_mark(mark: int) -> None:
    resource.setrlimit(_RLIMIT_LOCKS, (mark, resource.RLIM_INFINITY))


def _kill_marked(mark: str) -> set[str]:
    """Kill the processes that bear a mark, and return their ids."""
    killed = set()
    for limits in Path("/proc").glob("[0-9]*/limits"):
        with contextlib.suppress(OSError):
            if mark in limits.read_text():
                os.kill(int(limits.parent.name), signal.SIGKILL)
                killed.add(limits.parent.name)
    return killed


def _watch(mark: str) -> None:
    os.setsid()
    select.select([sys.stdin], [], [])
    killed: set[str] = set()
    # A process may have started another while the others were killed.
    while new := _kill_marked(mark) - killed:
        killed |= new


if __name__ == "__main__":
    _watch(sys.argv[1])
