"""This module reads how much processor time other processes have taken."""

import time
from collections.abc import Iterable

from wolfscale.demo.cluster import DemoCluster, Part


def seconds_of(pids: Iterable[int]) -> float:
    """Return the processor time that all threads of these processes have taken so far."""
    # This is the id that clock_getcpuclockid(3) returns on Linux. /proc counts only in steps of 10 ms.
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def processes(cluster: DemoCluster, number: int) -> dict[str, list[int]]:
    """Return the ids of a machine's processes, by the part that they play."""
    node, *workers = cluster.process_ids(number, Part.NODE)
    return {"proxy": workers, "node": [node], "MariaDB": cluster.mariadb_process_ids(number)}
