"""This benchmark reads the peak memory of each process of a node after load."""

import re
from functools import partial
from pathlib import Path

from bench import page, sysbench
from bench.scale import Scale
from bench.systems import Systems, leader_and_follower

CLIENTS = 48


def _peak_mib(pid: int) -> int:
    [kib] = re.findall(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text(encoding="utf-8"))
    return int(kib) >> 10


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Load the cluster once more, and read the peaks since its start on the leader and on a follower."""
    await systems.start()
    work = partial(sysbench.run, script="oltp_read_write", clients=CLIENTS, seconds=scale.seconds)
    await systems.take_turns("oltp_read_write", work, [systems.wolfscale], 1)
    table = []
    for role, number in zip(("leader", "follower"), await leader_and_follower(systems.cluster), strict=True):
        node, worker, server = systems.cluster.process_ids(number)
        table.append([role, *map(_peak_mib, (node, worker, server))])
    return {"rows": page.rows(table), "clients": CLIENTS}
