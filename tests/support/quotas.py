"""A control group with a quota of processor time stands for a small machine.

The kernel describes the files in Documentation/scheduler/sched-bwc.rst and admin-guide/cgroup-v2.rst.
"""

import tempfile
from contextlib import suppress
from pathlib import Path

from tests.support.waiting import until_blocking

_VERSION_1, _VERSION_2 = Path("/sys/fs/cgroup/cpu"), Path("/sys/fs/cgroup")
PERIOD_US = 5000
"""With the usual 100 ms the machine would not be slow, but stand still half of the time."""


class Quota:
    """The processes of a quota, and all that they start, share so many cores. It needs `CPU_QUOTAS`."""

    def __init__(self, cores: float) -> None:
        root = _VERSION_1 if (_VERSION_1 / "cpu.cfs_quota_us").exists() else _VERSION_2
        self._group = Path(tempfile.mkdtemp(prefix="wolfscale-test-", dir=root))
        self._group.chmod(0o755)
        quota_us = round(cores * PERIOD_US)
        if root == _VERSION_1:
            (self._group / "cpu.cfs_period_us").write_text(str(PERIOD_US))
            (self._group / "cpu.cfs_quota_us").write_text(str(quota_us))
        else:
            (self._group / "cpu.max").write_text(f"{quota_us} {PERIOD_US}")

    def add(self, pid: int) -> None:
        """Move a process into the group."""
        (self._group / "cgroup.procs").write_text(str(pid))

    def remove(self) -> None:
        """Remove the group, as soon as its last process has ended."""

        def is_removed() -> bool:
            with suppress(OSError):
                self._group.rmdir()
            return not self._group.exists()

        until_blocking(is_removed, f"the processes of {self._group} to end")
