"""A node purges log entries that are past the retention time and durable in every live member's MariaDB."""

import itertools
import time

import trio

from wolfscale import logs
from wolfscale.errors import WolfScaleError
from wolfscale.node.node import Node
from wolfscale.node.storage.raft_storage import RaftStorage
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.members.cluster import Cluster

log = logs.logger("wolfscale.app.retention")

CHECK_SECONDS = 60.0


async def keep_log_short(
    node: Node, storage: RaftStorage, cluster: Cluster, lifecycle: Lifecycle, *, retention_hours: float
) -> None:
    """Purge the log entries that are no longer needed once a minute, until cancelled.

    The log is not kept for a member that has long been silent. If that member misses entries, it is cloned.
    """
    while True:
        await trio.sleep(CHECK_SECONDS)
        settled = [peer.notice.settled_index for peer in cluster.peers()]
        # A member finds its position by the entry of its last checkpointed group, so keep that entry too.
        horizon = min([lifecycle.notice().settled_index, *settled]) - 1
        old_enough = _last_index_older_than(storage, time.time() - retention_hours * 3600)
        index = min(horizon, old_enough)
        if index < storage.first_stored:
            continue
        try:
            base = await node.purge(index)
        except (WolfScaleError, OSError) as error:
            log.warning("the log could not be shortened", reason=str(error))
        else:
            log.info("shortened the log", first_index=base + 1)


def _last_index_older_than(storage: RaftStorage, moment: float) -> int:
    """Return the last log index up to which all records were appended before `moment` (Unix time).

    A segment's records are older than the creation time of the next segment.
    """
    segments = storage.segments()
    last = 0
    for segment, following in itertools.pairwise(segments):
        if following.created < moment:
            last = segment.last
    return last
