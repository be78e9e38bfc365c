"""These functions start, find and signal the processes of one node."""

import contextlib
import os
import select
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Protocol

import trio

from wolfscale.host.process import sees_same_paths
from wolfscale.host.system_calls import pidfd_open

_SERVER_NAMES = frozenset({"mariadbd", "mysqld"})
_NODE_VARIABLES = ("WOLFSCALE_CONFIG", "WOLFSCALE_SECRET")


class NodeProcess(Protocol):
    """A demo cluster controls a node's process through this subset of `subprocess.Popen`."""

    @property
    def pid(self) -> int:
        """Return the process id."""

    @property
    def returncode(self) -> int:
        """Return the exit code of a process that has ended, or the negated number of its fatal signal."""

    def poll(self) -> int | None:
        """Return the exit code, or None while the process is running."""

    def wait(self) -> int:
        """Block until the process has ended, and return its exit code."""

    def terminate(self) -> None:
        """Send SIGTERM to the process."""

    def kill(self) -> None:
        """Send SIGKILL to the process."""


def start_node_process(config: Path, log: Path, *, bootstrap: bool) -> subprocess.Popen[bytes]:
    """Start `wolfscale start` in a process group of its own, its output appended to `log`.

    The child is terminated when this process dies, however it dies (`setpriv` of util-linux sets
    PR_SET_PDEATHSIG and execs; a preexec function would run Python between fork and exec). The kernel
    ties that signal to the *thread* that forks, so call this in a thread that stays: the main one.
    """
    command = ["setpriv", "--pdeathsig", "TERM", sys.executable, "-m", "wolfscale", "start"]
    command += ["--config", str(config)] + (["--bootstrap"] if bootstrap else [])
    environment = {name: value for name, value in os.environ.items() if name not in _NODE_VARIABLES}
    with log.open("ab") as output:
        return subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            process_group=0,
            env=environment,
        )


def server_processes(data_dir: Path) -> list[int]:
    """Return the pids of all MariaDB servers that use a path below a directory, whoever started them.

    A server in a container that merely has the same path is left out.
    """
    prefix = f"{data_dir}/"
    found = []
    for pid, arguments in _processes():
        below = any(argument.partition("=")[2].startswith(prefix) for argument in arguments)
        if below and os.path.basename(arguments[0]) in _SERVER_NAMES and sees_same_paths(pid):
            found.append(pid)
    return found


def with_descendants(pid: int, *, without: Sequence[int] = ()) -> list[int]:
    """Return a process and its descendants, parents first, omitting the subtrees rooted in `without`."""
    children: dict[int, list[int]] = {}
    for child, _ in _processes():
        parent = _parent(child)
        if parent is not None:
            children.setdefault(parent, []).append(child)
    found: list[int] = []
    waiting = [pid]
    while waiting:
        current = waiting.pop()
        if current not in without:
            found.append(current)
            waiting.extend(children.get(current, ()))
    return found


def send_signal(pids: Sequence[int], number: signal.Signals) -> None:
    """Send a signal to processes, ignoring those that have already exited."""
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def kill_now(pids: Sequence[int]) -> None:
    """Send SIGKILL to processes and block until they have exited, even if they are not our children."""
    descriptors = []
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            descriptors.append(pidfd_open(pid))
            os.kill(pid, signal.SIGKILL)
    for descriptor in descriptors:
        # A killed process exits as soon as it is next scheduled, so this needs no timeout.
        ended = select.poll()
        ended.register(descriptor, select.POLLIN)
        ended.poll()
        os.close(descriptor)


def is_alive(pid: int) -> bool:
    """Return whether a process is running; a zombie does not count."""
    try:
        status = Path(f"/proc/{pid}/stat").read_bytes()
    except OSError:
        return False
    # Z is a zombie, and X is a process that its parent is just reaping.
    return status.rpartition(b") ")[2][:1] not in (b"Z", b"X")


async def wait_ended(pid: int) -> None:
    """Wait until a process has exited, even if it is not our child; return at once if it does not exist."""
    try:
        descriptor = pidfd_open(pid)
    except ProcessLookupError:
        await trio.lowlevel.checkpoint()
        return
    try:
        await trio.lowlevel.wait_readable(descriptor)
    finally:
        os.close(descriptor)


def resident_bytes(pid: int) -> int:
    """Return the resident memory of a process in bytes, or 0 if it has exited."""
    try:
        pages = int(Path(f"/proc/{pid}/statm").read_bytes().split()[1])
    except OSError:
        return 0
    return pages * os.sysconf("SC_PAGE_SIZE")


def _processes() -> Iterator[tuple[int, list[str]]]:
    for entry in os.scandir("/proc"):
        if entry.name.isdigit():
            try:
                raw = Path(entry.path, "cmdline").read_bytes()
            except OSError:
                continue
            if raw:
                yield int(entry.name), os.fsdecode(raw).rstrip("\0").split("\0")


def _parent(pid: int) -> int | None:
    try:
        fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")[2].split()
    except OSError:
        return None
    return int(fields[1])
