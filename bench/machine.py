"""This module finds out on which machine, and with which versions, the benchmarks run."""

import contextlib
import os
import platform
import re
import statistics
import subprocess
import time
from pathlib import Path

import wolfscale
from bench.page import ROOT, Values

SYNCS = 200


def describe(directory: Path) -> Values:
    """Return the date, the hardware and the versions; the disk is the one that holds `directory`."""
    model = re.search(r"^model name\s*: (.+)", Path("/proc/cpuinfo").read_text("utf-8"), re.MULTILINE)
    return {
        "date": time.strftime("%Y-%m-%d", time.gmtime()),
        "cpu": model[1] if model else platform.machine(),
        "cores": len(os.sched_getaffinity(0)),
        "memory_gib": os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30,
        "kernel": f"{platform.system()} {platform.release()}",
        "sync_ms": _sync_milliseconds(directory),
        "wolfscale": wolfscale.__version__ + _commit(),
        "mariadb": _version("mariadbd", "--version"),
        "galera": _version("dpkg-query", "--show", "galera-4"),
        "haproxy": _version("haproxy", "-v"),
        "python": platform.python_version(),
        "sysbench": _version("sysbench", "--version"),
    }


def _sync_milliseconds(directory: Path) -> float:
    """Return the median time that the sync of a small append takes."""
    taken = []
    with (directory / "synced").open("wb", buffering=0) as file:
        for _ in range(SYNCS):
            file.write(bytes(512))
            began = time.perf_counter()
            os.fdatasync(file.fileno())
            taken.append(time.perf_counter() - began)
    return 1000 * statistics.median(taken)


def _version(*command: str) -> str:
    return re.findall(r"\d+\.\d+\.\d+", subprocess.check_output(command, text=True))[0]


def _commit() -> str:
    """Return the commit in brackets, or nothing outside a git repository."""
    with contextlib.suppress(OSError, subprocess.CalledProcessError):
        commit = subprocess.check_output(["git", "rev-parse", "--short", "HEAD"], cwd=ROOT, text=True)
        changed = subprocess.check_output(["git", "status", "--porcelain", "src"], cwd=ROOT)
        return f" (commit {commit.strip()}{', changed' if changed else ''})"
    return ""
