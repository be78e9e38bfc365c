"""Ranks the members by the time that they need to become writable. Pure.

Raft elects by the log alone, and a member may have the whole log while its MariaDB is hours behind. This
order decides who campaigns first, to whom a leader hands over, when `priority` applies, and whom a
switch-over picks.
"""

import math
from collections.abc import Iterable

from wolfscale.mariadb_versions import is_newer
from wolfscale.replication.members.backlog import USUAL_ENTRIES_PER_SECOND
from wolfscale.replication.members.candidates import newest_lineage
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.steps import DatabaseState

CURRENT_SECONDS = 0.5
"""Members that are writable within this time rank alike, so that their priority decides."""
OLDER_SECONDS = 10.0
"""An older server is waited for this long, since it could not follow a newer one; nobody writes meanwhile."""


def seconds_to_writable(notice: MemberNotice) -> float:
    """Return how long a member would take to accept writes if it were elected now.

    It is infinite for one that cannot lead, and for one that is no replica: how long a recovery or a clone
    takes is not known before it has ended.
    """
    if notice.state is not DatabaseState.REPLICA or notice.retiring or notice.host.log_problem:
        return math.inf
    if notice.catch_up_seconds is None:
        return max(0, notice.committed_sequence - notice.applied_sequence) / USUAL_ENTRIES_PER_SECOND
    return notice.catch_up_seconds


def ranked(members: Iterable[Peer]) -> list[Peer]:
    """Return the voters that can lead, the best first.

    That is the one that is writable soonest, where a newer server counts `OLDER_SECONDS` more. Of those that
    are current it is one of the highest priority, and of these the most advanced.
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

    def rank(member: Peer) -> tuple[float, int, int]:
        notice = member.notice
        seconds = max(CURRENT_SECONDS, seconds_to_writable(notice))
        if any(is_newer(notice.server_version, other.notice.server_version) for other in able):
            seconds += OLDER_SECONDS
        return seconds, -notice.priority, -notice.applied_sequence

    return sorted(able, key=rank)


def successor(peers: Iterable[Peer], wanted: str | None = None) -> Peer | None:
    """Return the voter that is best placed to lead; None when none can.

    Args:
        peers: the members heard from.
        wanted: only the one with this id will do.
    """
    return next((peer for peer in ranked(peers) if wanted in (None, peer.id)), None)
