"""This module limits the processor time of processes with control groups of version 1 or 2.

The kernel describes the files in Documentation/scheduler/sched-bwc.rst and admin-guide/cgroup-v2.rst.
"""

import errno
import os
import signal
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

PERIOD_US = 5000
"""A group that has used its quota waits for the next period, so the usual 100 ms would spoil all times."""
SMALLEST_SHARE = 1000 / PERIOD_US
"""The kernel takes no quota below a millisecond."""
REMOVAL_TIMEOUT_SECONDS = 10


class NoQuotaError(Exception):
    """This machine does not let the benchmark limit processor time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Hierarchy:
    """A hierarchy is the mounted tree of control groups that has the cpu controller."""

    root: Path
    is_version_2: bool


def find_hierarchy(mounts: Path = Path("/proc/self/mounts")) -> Hierarchy:
    """Return the hierarchy with the cpu controller, which only one can have.

    Raises:
        NoQuotaError: No such hierarchy is mounted.
    """
    for line in mounts.read_text(encoding="utf-8").splitlines():
        _, directory, kind, options, *_ = line.split(" ")
        root = Path(directory)
        if kind == "cgroup" and "cpu" in options.split(","):
            return Hierarchy(root=root, is_version_2=False)
        if kind == "cgroup2" and "cpu" in _words(root / "cgroup.controllers"):
            return Hierarchy(root=root, is_version_2=True)
    raise NoQuotaError("no mounted cgroup hierarchy has the cpu controller; use a virtual or real machine")


@contextmanager
def group(hierarchy: Hierarchy, share: float) -> Iterator[Path]:
    """Yield a new group that may use a share of one core, or any if that is 0; its processes end with it.

    Raises:
        NoQuotaError: The hierarchy is read-only, or belongs to a container.
    """
    # In version 2 a group with processes cannot pass a controller on, unless it is the root. So the new
    # group cannot be below that of this process.
    controls = hierarchy.root / "cgroup.subtree_control"
    enables = hierarchy.is_version_2 and "cpu" not in _words(controls)
    try:
        try:
            if enables:
                controls.write_text("+cpu")
            path = Path(tempfile.mkdtemp(prefix="wolfscale-bench-", dir=hierarchy.root))
        except OSError as error:
            raise NoQuotaError(
                f"a group with a quota cannot be made in {hierarchy.root} ({error.strerror}); "
                "run this as root, outside a container"
            ) from error
        try:
            # A node looks its limits up, and so may a MariaDB, which does not run as root.
            path.chmod(0o755)
            if share and hierarchy.is_version_2:
                (path / "cpu.max").write_text(f"{round(share * PERIOD_US)} {PERIOD_US}")
            elif share:
                (path / "cpu.cfs_period_us").write_text(str(PERIOD_US))
                (path / "cpu.cfs_quota_us").write_text(str(round(share * PERIOD_US)))
            yield path
        finally:
            _remove(path)
    finally:
        if enables:
            with suppress(OSError):
                controls.write_text("-cpu")


def join(path: Path, pids: Iterable[int]) -> None:
    """Move processes into a group, with their threads and the children that they will have."""
    for pid in pids:
        (path / "cgroup.procs").write_text(str(pid))


def _words(path: Path) -> list[str]:
    return path.read_text(encoding="utf-8").split()


def _remove(path: Path) -> None:
    deadline = time.monotonic() + REMOVAL_TIMEOUT_SECONDS
    while True:
        try:
            return path.rmdir()
        except OSError as error:
            if error.errno != errno.EBUSY or time.monotonic() > deadline:
                raise
        for pid in _words(path / "cgroup.procs"):
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        time.sleep(0.02)
