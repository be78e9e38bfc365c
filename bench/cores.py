"""This module gives processes a core to themselves, and reads how long the cores have been idle."""

import os
from collections.abc import Iterable, Iterator, Set
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import fmean

ALL = frozenset(os.sched_getaffinity(0))
MEASURED = frozenset({min(ALL)})
OTHERS = ALL - MEASURED


def _pin(pid: int, cores: Set[int]) -> None:
    # A thread that has not been moved yet may start another, which inherits its cores.
    moved: set[Path] = set()
    with suppress(FileNotFoundError, ProcessLookupError):
        while threads := set(Path(f"/proc/{pid}/task").iterdir()) - moved:
            for thread in threads:
                with suppress(ProcessLookupError):
                    os.sched_setaffinity(int(thread.name), cores)
            moved |= threads


@contextmanager
def pinned(pids: Iterable[int], cores: Set[int], *, afterwards: Set[int]) -> Iterator[None]:
    """Keep all threads of these processes on some cores while the block runs."""
    pids = list(pids)
    try:
        for pid in pids:
            _pin(pid, cores)
        yield
    finally:
        for pid in pids:
            _pin(pid, afterwards)


def idle_seconds(cores: Set[int]) -> float:
    """Return the mean time for which these cores have had nothing to run, waits for the disk included."""
    lines = map(str.split, Path("/proc/stat").read_text(encoding="utf-8").splitlines())
    names = {f"cpu{core}" for core in cores}
    return fmean(int(line[4]) + int(line[5]) for line in lines if line[0] in names) / os.sysconf("SC_CLK_TCK")
