"""These pure functions decide which member is the uploader, and when its server may be backed up."""

from collections.abc import Iterable

from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import MemberFacts, Soundness
from wolfscale.replication.members.steps import SERVING, DatabaseState


def is_fit(notice: MemberFacts) -> bool:
    """Return whether a member's server serves data that nothing is known against."""
    return notice.state in SERVING and notice.soundness is Soundness.SOUND and not notice.retiring


def best_uploader(live: Iterable[Peer], leader: str) -> str:
    """Return the id of the member that should be the uploader; empty if none has a target.

    A sound follower comes first, then a sound leader; any other member can still upload the log. Among
    equals the uploader stays, so that a failover does not end a backup, unless it has given up. An elected
    uploader counts as a follower while it catches up, since another member may still take writes first.
    """

    def rank(member: Peer) -> tuple[object, ...]:
        notice = member.notice
        own = notice.backups
        may_lead = member.votes, notice.priority
        leads = member.id == leader and not (own.keeps and notice.state is DatabaseState.REPLICA)
        return not is_fit(notice), leads, own.gave_up_at, not own.keeps, may_lead, member.name

    best = min((member for member in live if member.notice.backups.target), key=rank, default=None)
    return best.id if best is not None else ""


def may_back_up(own: Peer, peers: Iterable[Peer]) -> bool:
    """Return whether a backup may run on a member. MariaDB runs one at a time, and a clone is more urgent."""
    donors = {peer.notice.clone.donor for peer in peers if peer.notice.clone is not None}
    return is_fit(own.notice) and own.name not in donors
