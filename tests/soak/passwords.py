"""No password of a workload's account may be in a member's log, or in the store's copy of it."""

import re
from collections.abc import Iterator

from tests.soak.cluster import SoakCluster
from wolfscale.backup.archive import reading
from wolfscale.backup.store.names import log_file
from wolfscale.wal.inspect import iterate_entries
from wolfscale.wal.layout import BASE_NAME

_IN_CLEAR = re.compile(rb"IDENTIFIED BY '\w+-password'")
"""The workloads set their passwords in this way."""


def leaks(cluster: SoakCluster) -> Iterator[str]:
    """Yield a complaint for each log, and each of its files in the store, that has a password."""
    if cluster.shape.released is not None:
        return  # That member logs passwords whenever it leads.
    for node in cluster.plan.nodes:
        for base in node.data_dir.glob(f"*/{BASE_NAME}"):
            if any(_IN_CLEAR.search(entry.data) for entry in iterate_entries(base.parent)):
                yield f"the log of {node.name} has a password"
    for path in cluster.store.glob("*/log/*"):
        if log_file(f"log/{path.name}") is None:
            continue  # The upload is not complete.
        with path.open("rb") as file, reading(file) as plain:
            if _IN_CLEAR.search(plain.read()):
                yield f"{path} has a password"
