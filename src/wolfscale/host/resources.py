"""This module finds how many cores and how much memory this process may use.

A container or a systemd unit is limited by its control group and by each group above it. The kernel describes
the files in Documentation/admin-guide/cgroup-v2.rst and cgroup-v1/, and the mounts in proc_pid_mountinfo(5).
"""

import os
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

_OWN_PROCESS = Path("/proc/self")
_MEMORY_FILES = ("memory.max", "memory.high", "memory.limit_in_bytes")
_MEMORY_TOTAL = re.compile(r"^MemTotal: *([1-9]\d*) kB$", re.MULTILINE)
_ESCAPE = re.compile(r"\\([0-7]{3})")


@dataclass(frozen=True, slots=True, kw_only=True)
class Resources:
    """A process and its children may use these resources together.

    Attributes:
        cores: the number of cores, which a quota of processor time may make a fraction.
        memory_mb: the memory in MiB, without swap.
    """

    cores: float
    memory_mb: int


def machine_memory_bytes(meminfo: Path = Path("/proc/meminfo")) -> int:
    """Return the machine's memory without swap, whatever the limits of this process.

    In an LXC container, sysconf() may give the host's memory, and the container's control group is hidden
    above the visible ones. LXCFS shows its limit as `MemTotal`.
    """
    totals = [int(kib) << 10 for kib in _MEMORY_TOTAL.findall(_text(meminfo))]
    return min([os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"), *totals])


def own_resources() -> Resources:
    """Return the machine's cores and memory, lowered to the limits of this process."""
    # The affinity also reflects a cpuset.
    machine = Resources(cores=len(os.sched_getaffinity(0)), memory_mb=machine_memory_bytes() >> 20)
    return within_control_groups(machine, _OWN_PROCESS)


def within_control_groups(machine: Resources, process: Path) -> Resources:
    """Lower a machine's resources to the tightest limits of a process, given its directory in /proc."""
    cores, memory_mb = [machine.cores], [machine.memory_mb]
    for group in _control_groups(process, "cpu"):
        quota = _numbers(group / "cpu.max") or [
            *_numbers(group / "cpu.cfs_quota_us"),
            *_numbers(group / "cpu.cfs_period_us"),
        ]
        if len(quota) == 2:
            cores.append(quota[0] / quota[1])
    for group in _control_groups(process, "memory"):
        limits = [limit for name in _MEMORY_FILES for limit in _numbers(group / name)]
        # Version 1 also shows the limit of groups above, which a container does not see.
        limits += map(int, re.findall(r"hierarchical_memory_limit (\d+)", _text(group / "memory.stat")))
        memory_mb += [limit >> 20 for limit in limits]
    return Resources(cores=min(cores), memory_mb=min(memory_mb))


def _control_groups(process: Path, controller: str) -> Iterator[Path]:
    """Yield the directories of a process's control group and of the visible groups above it."""
    paths = {}
    for line in _text(process / "cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        if not controllers or controller in controllers.split(","):
            paths["cgroup" if controllers else "cgroup2"] = PurePosixPath(path)
    for line in _text(process / "mountinfo").split("\n"):
        mount, _, file_system = line.partition(" - ")
        kind, options = file_system.partition(" ")[0], file_system.rpartition(" ")[2].split(",")
        if kind not in paths or (kind == "cgroup" and controller not in options):
            continue
        # A container may have mounted only its own part of the hierarchy.
        root, directory = map(_unescaped, mount.split(" ")[3:5])
        if paths[kind].is_relative_to(root) and ".." not in (below := paths[kind].relative_to(root)).parts:
            yield from (Path(directory, group) for group in (below, *below.parents))


def _unescaped(field: str) -> str:
    return _ESCAPE.sub(lambda match: chr(int(match[1], 8)), field)


def _numbers(path: Path) -> list[int]:
    """Return the numbers in a file, without "max" and -1, which both mean no limit."""
    return [int(word) for word in _text(path).split() if word.isdigit()]


def _text(path: Path) -> str:
    """Return a file's text, or nothing: each version and each controller has only some of the files."""
    try:
        return os.fsdecode(path.read_bytes())
    except OSError:
        return ""
