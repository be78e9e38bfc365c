"""A node purges log entries that are past the retention time or the size limit, once MariaDB has them."""

import itertools
import time
from collections.abc import Callable, Mapping, Sequence

import trio

from wolfscale import logs
from wolfscale.app.node.cluster import NodeCluster
from wolfscale.config.models import WalConfig
from wolfscale.errors import WolfScaleError
from wolfscale.node.node import Node
from wolfscale.node.storage.raft_storage import RaftStorage
from wolfscale.raft.types import Suffrage
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.wal.retention import SegmentInfo

log = logs.logger("wolfscale.app.retention")

CHECK_SECONDS = 60.0

_BEING_REPLACED = frozenset({DatabaseState.CLONE_NEEDED, DatabaseState.CLONING})


async def keep_log_short(
    node: Node, storage: RaftStorage, own_notice: Callable[[], MemberNotice], config: WalConfig
) -> None:
    """Purge the log entries that are no longer needed once a minute, until cancelled."""
    cluster = NodeCluster(node)
    while True:
        await trio.sleep(CHECK_SECONDS)
        segments = storage.segments()
        index = last_to_purge(
            node.id,
            {member.id: member.suffrage for member in node.membership.members},
            {peer.id: peer.notice for peer in cluster.peers()} | {node.id: own_notice()},
            too_old=_last_index_older_than(segments, time.time() - config.retention_hours * 3600),
            too_large=last_index_beyond(segments, config.max_size_mb << 20) if config.max_size_mb else 0,
        )
        if not segments or index < max(storage.first_stored, segments[0].last):
            continue
        try:
            base = await node.purge(index)
        except (WolfScaleError, OSError) as error:
            log.warning("the log could not be shortened", reason=str(error))
        else:
            log.info("shortened the log", first_index=base + 1)


def last_to_purge(
    own: str,
    members: Mapping[str, Suffrage],
    notices: Mapping[str, MemberNotice],
    *,
    too_old: int,
    too_large: int,
) -> int:
    """Return the index up to which a member may purge its log.

    The log is not kept for a silent member, which is cloned if it misses entries.

    Args:
        own: the member's id.
        members: the suffrage of all members, by id.
        notices: the status of this member and of its live peers, by id.
        too_old: the last index that is past the retention time.
        too_large: the last index that must be purged to meet the size limit.
    """
    settled = {
        id: notice.settled_index for id, notice in notices.items() if members.get(id) is not Suffrage.WITNESS
    }
    usable = {id: index for id, index in settled.items() if notices[id].state not in _BEING_REPLACED}
    voters = sorted(usable.get(id, 0) for id, suffrage in members.items() if suffrage is Suffrage.VOTER)
    on_majority = voters[(len(voters) - 1) // 2] if voters else 0
    # A witness has no data that could stand in for the entries which it has acknowledged.
    here = settled.get(own, on_majority)
    # A member finds its position by the entry of its last checkpointed group, so that entry is kept too.
    by_age = min(too_old, min([here, *settled.values()]) - 1)
    # The size limit may reach entries that are seconds old, so their safety must not rest on one server. A
    # member that waits for a clone keeps its own log, and must not fill the others' disks meanwhile.
    by_size = min(too_large, min([here, on_majority, *usable.values()]) - 1)
    return max(0, by_age, by_size)


def last_index_beyond(segments: Sequence[SegmentInfo], limit_bytes: int) -> int:
    """Return the index up to which the log must be purged to fit a size; the newest segment always stays."""
    size, last = sum(segment.bytes for segment in segments), 0
    for segment in segments[:-1]:
        if size > limit_bytes:
            size, last = size - segment.bytes, segment.last
    return last


def _last_index_older_than(segments: Sequence[SegmentInfo], moment: float) -> int:
    """Return the last log index up to which all records were appended before `moment` (Unix time).

    A segment's records are older than the creation time of the next segment.
    """
    last = 0
    for segment, following in itertools.pairwise(segments):
        if following.created < moment:
            last = segment.last
    return last
