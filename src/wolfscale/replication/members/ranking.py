"""These pure functions rank the members by the time that each needs to become writable.

Raft elects by the log alone, and a member may have the whole log while its MariaDB is hours behind. The
ranking decides which member campaigns first, to which member a leader transfers leadership, when `priority`
applies, and which member a switchover picks.
"""

import math
from collections.abc import Iterable

from wolfscale.mysql.mariadb_versions import is_newer
from wolfscale.replication.members.backlog import USUAL_ENTRIES_PER_SECOND
from wolfscale.replication.members.candidates import newest_lineage
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import MemberFacts
from wolfscale.replication.members.steps import DatabaseState

CURRENT_SECONDS = 0.5
"""Members that are writable within this time rank alike, so that their priority decides."""
OLDER_SECONDS = 10.0
"""The cluster waits this long, without writes, for an older server, which could not follow a newer one."""
SLOW_SECONDS = 5.0
"""A slow member ranks after all that are writable within this time. Slow writes are better than none."""


def seconds_to_writable(notice: MemberFacts) -> float:
    """Return how long a member would take to accept writes if it were elected now.

    The time is infinite for a member that cannot lead or is not a replica, because the duration of a recovery
    or a clone is unknown until it has ended.
    """
    if notice.state is not DatabaseState.REPLICA or notice.retiring or notice.host.log_problem:
        return math.inf
    if notice.catch_up_seconds is None:
        return max(0, notice.committed_sequence - notice.applied_sequence) / USUAL_ENTRIES_PER_SECOND
    return notice.catch_up_seconds


def ranked(members: Iterable[Peer]) -> list[Peer]:
    """Return the voters that can lead, the best first.

    Sound data comes before all else, since a leader's damage would spread. Then the best voter is the one
    that is writable soonest, where a newer server counts `OLDER_SECONDS` more, and a slow member
    `SLOW_SECONDS`.
    Among up-to-date voters the highest priority wins, then one that takes no backup, and then the most
    advanced position.
    """
    members = list(members)
    lineage = newest_lineage(members)
    able = [
        member
        for member in members
        if member.votes
        and math.isfinite(seconds_to_writable(member.notice))
        # Data of an earlier lineage is about to be replaced by a clone.
        and member.notice.lineage in (None, lineage)
    ]

    def rank(member: Peer) -> tuple[int, float, int, bool, int]:
        notice = member.notice
        seconds = max(CURRENT_SECONDS, seconds_to_writable(notice))
        if any(is_newer(notice.server_version, other.notice.server_version) for other in able):
            seconds += OLDER_SECONDS
        if notice.slowness.cause:
            seconds += SLOW_SECONDS
        return (
            -notice.soundness,
            seconds,
            -notice.priority,
            notice.backups.is_running,
            -notice.applied_sequence,
        )

    return sorted(able, key=rank)


def best_successor(peers: Iterable[Peer], wanted: str | None = None) -> Peer | None:
    """Return the voter that is best placed to lead, or None if no voter can lead.

    Args:
        peers: the members with a recent status.
        wanted: the id of the only acceptable member; None accepts any.
    """
    return next((peer for peer in ranked(peers) if wanted in (None, peer.id)), None)
