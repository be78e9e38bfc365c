"""Succession decides whether a member campaigns late, and whether a new leader transfers leadership.

The module does no I/O. While no member accepts writes, the decision is repeated at every status update,
whatever the member's MariaDB is doing. A wrong estimate therefore costs nothing: the member that really
catches up first gets the leadership.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.mysql.mariadb_versions import is_newer
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.ranking import (
    CURRENT_SECONDS,
    OLDER_SECONDS,
    ranked,
    seconds_to_writable,
)
from wolfscale.replication.members.steps import DatabaseState

TIMEOUT_SECONDS = 1.0
"""A new leader that is not ready after this time yields to an up-to-date member, whatever it estimated."""

_COMING_UP = frozenset(
    {
        DatabaseState.STOPPED,
        DatabaseState.RECOVERING,
        # A primary whose term is over may not know it yet.
        DatabaseState.PROMOTING,
        DatabaseState.PRIMARY,
        DatabaseState.DEMOTING,
    }
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Outlook:
    """An outlook is a snapshot of the cluster as one member sees it.

    Attributes:
        now: the current time, in seconds.
        own: this member, with its latest status.
        peers: the members with a recent status, except those whose server is too old for the log's contents.
        term: this member's Raft term.
        is_leader: whether this member leads in `term`.
        term_start_committed: whether this leader's first entry of `term` is committed.
        is_transferring: whether Raft is transferring this member's leadership.
        is_ready: whether this member's server has just shown that it has applied everything.
        is_bound: whether this member has begun work that only a leader can finish, such as a promotion.
    """

    now: float
    own: Peer
    peers: Sequence[Peer]
    term: int
    is_leader: bool
    term_start_committed: bool
    is_transferring: bool = False
    is_ready: bool = False
    is_bound: bool = False

    @property
    def takes_writes(self) -> bool:
        """Return whether the leader of the current term is known to accept writes."""
        return any(
            member.notice.writable and member.notice.term == self.term for member in (self.own, *self.peers)
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Choice:
    """A choice says whether a member campaigns late, transfers leadership or promotes its server.

    Attributes:
        campaigns_late: whether this member should let another one win an election.
        successor: the member to which leadership should be transferred now.
        may_promote: whether this member leads and no other member should lead in its place.
    """

    campaigns_late: bool = False
    successor: Peer | None = None
    may_promote: bool = False


class Succession:
    """Each member helps the best-placed one become leader, and remembers which transfers it has tried."""

    def __init__(self) -> None:
        self._term = 0
        self._elected_at = self._committed_at = math.inf
        self._tried: set[str] = set()
        self._timeout = TIMEOUT_SECONDS

    def choose(self, outlook: Outlook) -> Choice:
        """Decide what this member does about the leadership now; the caller executes the choice."""
        if outlook.takes_writes:
            self._timeout = TIMEOUT_SECONDS
        if not outlook.is_leader:
            return Choice(campaigns_late=_is_outranked(outlook.own, outlook.peers))
        self._note_term(outlook)
        if outlook.is_bound:
            # After a failed switchover the server is promoted again, so its timeout starts again.
            self._committed_at = math.inf
        if outlook.is_bound or outlook.is_transferring:
            return Choice()
        peers = [peer for peer in outlook.peers if peer.id not in self._tried]
        expected = _expected([outlook.own, *peers]) if outlook.now < self._elected_at + OLDER_SECONDS else []
        # A peer that names this member as leader is reachable both ways and has reported since the election.
        following = [peer for peer in peers if peer.notice.leader in (None, outlook.own.id)]
        successor = self._choose_successor(
            outlook, [peer for peer in following if not _would_harm(peer, expected)]
        )
        if successor is not None:
            self._tried.add(successor.id)
            return Choice(successor=successor)
        if seconds_to_writable(outlook.own.notice) > CURRENT_SECONDS:
            self._tried.clear()  # retrying the failed transfers costs nothing while this member lags
        return Choice(may_promote=not _would_harm(outlook.own, expected))

    def _note_term(self, outlook: Outlook) -> None:
        if outlook.term != self._term:
            self._term, self._elected_at, self._committed_at = outlook.term, outlook.now, math.inf
            self._tried.clear()
        if outlook.term_start_committed:
            self._committed_at = min(self._committed_at, outlook.now)

    def _choose_successor(self, outlook: Outlook, peers: Sequence[Peer]) -> Peer | None:
        own = outlook.own
        order = ranked([own, *peers])
        best = next((member for member in order if member is not own), None)
        if best is None or own not in order:
            return best
        own_seconds, seconds = seconds_to_writable(own.notice), seconds_to_writable(best.notice)
        if _differ_in_kind(own, best):
            return best if order[0] is best else None
        if outlook.is_ready:
            return None
        is_current = best.notice.applied_sequence >= own.notice.committed_sequence
        # A member catches up no faster for leading, unless it must end a session's lock. So estimates alone
        # move nothing: those of two members in one long statement overtake each other again and again.
        if (is_current or best.notice.lock is not None) and 2 * seconds + CURRENT_SECONDS < own_seconds:
            return best
        if is_current and outlook.now > self._committed_at + self._timeout:
            # This server is slower than it estimates, or hangs. If all are slow, one must get enough time
            # eventually.
            self._timeout *= 2
            return best
        return None


def _is_outranked(own: Peer, peers: Sequence[Peer]) -> bool:
    """Return whether another member outranks this one by more than a few transactions of lag."""
    order = ranked([own, *peers])
    if not order or order[0] is own:
        return False
    best = order[0]
    return (
        own not in order
        or seconds_to_writable(own.notice) > CURRENT_SECONDS
        or own.notice.priority < best.notice.priority
        or own.notice.backups.is_running
        or bool(own.notice.slowness.cause)
        or _differ_in_kind(own, best)
    )


def _expected(members: Sequence[Peer]) -> list[Peer]:
    """Return the voters that can lead now or will be able to in a moment."""
    return [
        member
        for member in members
        if member.votes
        and not (member.notice.retiring or member.notice.needs_version)
        and (member.notice.state in _COMING_UP or seconds_to_writable(member.notice) < OLDER_SECONDS)
    ]


def _would_harm(leader: Peer, members: Sequence[Peer]) -> bool:
    """Return whether any of these members has sounder data than this leader, or is too old to follow it."""
    return any(
        member.notice.soundness > leader.notice.soundness
        or is_newer(leader.notice.server_version, member.notice.server_version)
        for member in members
    )


def _differ_in_kind(one: Peer, other: Peer) -> bool:
    return _would_harm(one, [other]) or _would_harm(other, [one])
