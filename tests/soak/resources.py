"""Memory, descriptors and files of each member are compared with their level after the warm-up."""

import os
import re
from collections import Counter
from contextlib import suppress
from pathlib import Path

from tests.soak.cluster import LOG_MB, SoakCluster
from wolfscale.demo.cluster import Part

ALLOWED_GROWTH = {
    "MiB of the node's memory": 80,
    "MiB of a worker's memory": 30,
    "MiB of MariaDB's memory": 250,
    "descriptors of the node": 40,
    "descriptors of a worker": 40,
    "descriptors of MariaDB": 100,
    "files": 100,
    "MiB of the log": 3 * LOG_MB,
}
"""Only faults fill some buffers, after the warm-up. Those of a node's log and clones add up to 80 MiB."""

Levels = dict[int, Counter[str]]


def measure(cluster: SoakCluster) -> Levels:
    """Return each node's levels; of its workers, that of the largest."""
    return {number: _levels_of(cluster, number) for number in cluster.numbers}


def excesses(warm: Levels, now: Levels) -> list[str]:
    """Describe each level that has grown by more than it may."""
    return [
        f"node-{number} has {level} {what}, and had {warm[number][what]} after the warm-up"
        for number, levels in now.items()
        for what, level in levels.items()
        if level > warm[number][what] + ALLOWED_GROWTH[what]
    ]


def _levels_of(cluster: SoakCluster, number: int) -> Counter[str]:
    levels: Counter[str] = Counter()
    node, *children = cluster.process_ids(number, Part.NODE)
    kinds = {node: "the node"} | dict.fromkeys(cluster.mariadb_process_ids(number), "MariaDB")
    for pid in (*kinds, *children):
        with suppress(OSError, TypeError):  # the process of an upload may have ended
            process = Path(f"/proc/{pid}")
            if pid in kinds or b"proxies.worker" in (process / "cmdline").read_bytes():
                kind = kinds.get(pid, "a worker")
                kib = re.search(r"RssAnon:\s+(\d+)", (process / "status").read_text())[1]
                descriptors = len(list((process / "fd").iterdir()))
                levels |= Counter(
                    {f"MiB of {kind}'s memory": int(kib) >> 10, f"descriptors of {kind}": descriptors}
                )
    data = cluster.node(number).data_dir
    levels["files"] = sum(len(files) for _, _, files in os.walk(data))
    for segment in (data / "wal").glob("*"):
        with suppress(OSError):
            levels["MiB of the log"] += segment.stat().st_size
    levels["MiB of the log"] >>= 20
    return levels
