"""This module turns `"auto"` into a number of proxy workers and a size of InnoDB's buffer pool."""

from dataclasses import dataclass

from wolfscale.config import Config, DatabaseMode
from wolfscale.host.resources import Resources, own_resources

_CORES_OF_A_WORKER = 2
"""A busy worker takes one core, and MariaDB about as much for the statements that the worker relays."""
_MEMORY_FOR_A_WORKER_MB = 1024
_MAX_WORKERS = 16
"""Each worker has caches and pooled connections of its own, and takes one of a node's 64 slots for ids."""
_WORKER_MB = 128
_OTHERS_MB = 512
"""The node's process, MariaDB's fixed memory and mariadb-backup during a clone need this much together."""
_POOL_SHARE = 0.75
"""The rest is for MariaDB's connections, the pool's own bookkeeping, and the kernel's cache of the logs."""
_POOL_STEP_MB = 128
"""MariaDB 10.6 would round the pool up to a multiple of this, its `innodb_buffer_pool_chunk_size`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sizes:
    """A node runs with these sizes until it stops.

    Attributes:
        resources: the cores and memory that the node counts on.
        workers: the number of proxy workers; 0 on a witness, or if neither MySQL clients nor HTTP need any.
        buffer_pool_mb: the buffer pool of a managed MariaDB in MiB; 0 without one.
    """

    resources: Resources
    workers: int
    buffer_pool_mb: int

    def __str__(self) -> str:
        pool = f", buffer_pool_mb = {self.buffer_pool_mb}" if self.buffer_pool_mb else ""
        cores = f"{self.resources.cores:.3g} core{'' if self.resources.cores == 1 else 's'}"
        return f"with {cores} and {self.resources.memory_mb} MiB: workers = {self.workers}{pool}"


def sizes_of(config: Config, available: Resources | None = None) -> Sizes:
    """Return the sizes that a configuration gives with some resources, by default those of this process."""
    available = available or own_resources()
    resources = Resources(
        cores=min(available.cores, config.node.cores or available.cores),
        memory_mb=min(available.memory_mb, config.node.memory_mb or available.memory_mb),
    )
    if config.node.witness or not (config.proxy.enabled or config.api.runs_sql):
        workers = 0
    elif config.proxy.workers != "auto":
        workers = config.proxy.workers
    else:
        fitting = min(resources.cores // _CORES_OF_A_WORKER, resources.memory_mb // _MEMORY_FOR_A_WORKER_MB)
        workers = max(1, min(int(fitting), _MAX_WORKERS))
    pool_mb = config.database.buffer_pool_mb if config.database_mode is DatabaseMode.MANAGED else 0
    if pool_mb == "auto":
        left_mb = resources.memory_mb - _OTHERS_MB - workers * _WORKER_MB
        pool_mb = max(1, int(left_mb * _POOL_SHARE / _POOL_STEP_MB)) * _POOL_STEP_MB
    return Sizes(resources=resources, workers=workers, buffer_pool_mb=pool_mb)
