"""A node purges its log by age, size and free space, as far as `log_holds` allows."""

import itertools
import shutil
import time
from collections.abc import Callable, Sequence
from dataclasses import replace

import trio

from wolfscale.cluster.announcement import Announcement
from wolfscale.cluster.cluster import NodeCluster
from wolfscale.cluster.log_holds import Holds, Limits, holds_of
from wolfscale.common import logs
from wolfscale.config.models import WalConfig
from wolfscale.errors import WolfScaleError
from wolfscale.node.node import Node
from wolfscale.node.storage.raft_storage import RaftStorage
from wolfscale.replication.lifecycle.log_need import LogNeed
from wolfscale.replication.members.notice import MemberFacts
from wolfscale.wal.retention import SegmentInfo

log = logs.logger("wolfscale.app.retention")

CHECK_SECONDS = 60.0
RESERVE_SHARE, MAX_RESERVE_BYTES = 0.05, 16 << 30
"""The log leaves this share of its disk free, or this many bytes if that is less."""


class Retention:
    """One task keeps the node's log within its limits, and announces the members that prevent that.

    Args:
        node: the Raft node.
        storage: the storage of its log.
        config: returns the limits.
        announcement: the object that publishes for whom the log is kept.
        own_notice: returns this member's status.
        need: what the node's MariaDB needs of the log; None on a witness.
    """

    def __init__(
        self,
        node: Node,
        storage: RaftStorage,
        config: Callable[[], WalConfig],
        announcement: Announcement,
        own_notice: Callable[[], MemberFacts],
        need: LogNeed | None,
    ) -> None:
        self._node = node
        self._cluster = NodeCluster(node)
        self._storage = storage
        self._config = config
        self._announcement = announcement
        self._own_notice = own_notice
        self._need = need
        self._overdue = 0

    async def run(self) -> None:
        """Purge the log entries that are no longer needed once a minute, until cancelled."""
        while True:
            await trio.sleep(CHECK_SECONDS)
            try:
                if index := await self._check():
                    log.info("shortened the log", first_index=await self._node.purge(index) + 1)
            except (WolfScaleError, OSError) as error:
                log.warning("the log could not be shortened", reason=str(error))

    async def _check(self) -> int:
        try:
            if not (segments := self._storage.segments()):
                return 0
            limits = await trio.to_thread.run_sync(self._limits, segments, abandon_on_cancel=True)
        finally:
            self._announcement.show_of_host(log_held_for=())
        # A clone may have replaced the log meanwhile.
        return self._decide(self._storage.segments(), limits)

    def _decide(self, segments: Sequence[SegmentInfo], limits: Limits) -> int:
        """Announce who holds the log, and return the end of the last segment to purge, or 0."""
        node = self._node
        ends = [
            each.last for each in segments if self._storage.first_stored <= each.last <= node.commit_index
        ]

        def end_up_to(index: int) -> int:
            return max((end for end in ends if end <= index), default=0)

        holds = self._holds(accepts_clone=True)
        index = end_up_to(holds.last_to_purge(limits))
        if not (index and self._need is not None and self._need.can_spare(index)):
            holds = self._holds(accepts_clone=False)
        holders = holds.holders(limits, end_up_to(self._overdue))
        names = sorted(each.name for each in node.membership.members if each.id in holders)
        self._announcement.show_of_host(log_held_for=tuple(names))
        # Healthy members hold the newest entries too, so one segment and one check are allowed for.
        self._overdue = max(limits) - 1
        return end_up_to(holds.last_to_purge(limits))

    def _limits(self, segments: Sequence[SegmentInfo]) -> Limits:
        config, disk = self._config(), shutil.disk_usage(segments[-1].path.parent)
        room = room_for_log(
            sum(each.bytes for each in segments), total_bytes=disk.total, free_bytes=disk.free
        )
        return Limits(
            age=_last_index_older_than(segments, time.time() - config.retention_hours * 3600),
            size=last_index_beyond(segments, config.max_size_mb << 20) if config.max_size_mb else 0,
            free_space=last_index_beyond(segments, room),
        )

    def _holds(self, *, accepts_clone: bool) -> Holds:
        return holds_of(
            replace(self._cluster.own, notice=self._own_notice()),
            self._cluster.peers(),
            {member.id: member.suffrage for member in self._node.membership.members},
            self._node.log.find_sequence,
            accepts_clone=accepts_clone,
        )


def room_for_log(log_bytes: int, *, total_bytes: int, free_bytes: int) -> int:
    """Return the size in bytes at which the log leaves the disk's reserve free.

    The log may always be as large as the reserve. Otherwise a disk that is full of other files would cost a
    clone at each restart of a peer, and a gap in the archive each minute.
    """
    reserve = min(int(total_bytes * RESERVE_SHARE), MAX_RESERVE_BYTES)
    return max(reserve, log_bytes + free_bytes - reserve)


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
