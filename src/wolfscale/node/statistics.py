"""A node counts its elections, proposals and disk writes from its start, for status and metrics."""

import time
from collections import deque
from dataclasses import dataclass, field
from time import monotonic

from wolfscale.common import logs
from wolfscale.common.reports.histogram import Histogram
from wolfscale.raft.core import Raft
from wolfscale.raft.types import NodeId, Role, Term

log = logs.logger("wolfscale.node.elections")


class PendingCommits:
    """This queue tracks uncommitted proposals in log order, to measure their commit latency.

    Args:
        seconds: the histogram that receives each entry's time from proposal to commit.
    """

    def __init__(self, seconds: Histogram) -> None:
        self._seconds = seconds
        # Each item holds a proposal's last index, its time and its number of entries.
        self._proposals: deque[tuple[int, float, int]] = deque()

    def add(self, index: int, entries: int) -> None:
        """Record a proposal of `entries` entries that ends at `index`."""
        self._proposals.append((index, monotonic(), entries))

    def committed(self, index: int) -> None:
        """Record the commit latency of all proposals up to `index`."""
        proposals = self._proposals
        while proposals and proposals[0][0] <= index:
            _, proposed_at, entries = proposals.popleft()
            self._seconds.observe(monotonic() - proposed_at, entries)

    def clear(self) -> None:
        """Forget all proposals, since the leadership has ended."""
        self._proposals.clear()


@dataclass(slots=True, kw_only=True)
class DiskStatistics:
    """These counters measure the writes and syncs of the log's segments.

    Attributes:
        appended_bytes: the number of bytes written.
        writes: the number of writes.
        fsync_seconds: the duration of each sync.
    """

    appended_bytes: int = 0
    writes: int = 0
    fsync_seconds: Histogram = field(default_factory=Histogram)


@dataclass(slots=True, kw_only=True)
class RaftStatistics:
    """These counters measure a node's elections, proposals and commits.

    Attributes:
        elections: the number of times that this node became a candidate.
        elections_won: the number of times that this node became leader.
        leader_changes: the number of times that this node learned of a new leader.
        proposals: the number of entries that this node appended as leader.
        proposed_bytes: the total size of the proposed entries' data.
        commit_seconds: each entry's time from proposal to commit, measured on the leader.
    """

    elections: int = 0
    elections_won: int = 0
    leader_changes: int = 0
    proposals: int = 0
    proposed_bytes: int = 0
    commit_seconds: Histogram = field(default_factory=Histogram)


class Elections:
    """This observer counts and logs elections by checking the Raft core after each role change.

    Args:
        statistics: the counters to update.
    """

    def __init__(self, statistics: RaftStatistics) -> None:
        self._statistics = statistics
        self._role = Role.FOLLOWER
        self._term = Term(0)
        self._led_by: tuple[NodeId, Term] | None = None
        self._leaderless_since: float | None = None

    def look(self, raft: Raft) -> None:
        """Count and log any change of role, term or leader since the previous call."""
        role, term, leader = raft.role, raft.term, raft.leader
        stands = role is Role.CANDIDATE and (self._role, self._term) != (role, term)
        wins = role is Role.LEADER and (self._role, self._term) != (role, term)
        # A lone voter becomes candidate and then leader between two checks.
        if stands or (wins and (self._role, self._term) != (Role.CANDIDATE, term)):
            self._statistics.elections += 1
            log.info("standing for election", term=term)
        self._statistics.elections_won += wins
        self._role, self._term = role, term
        self._check_leader(raft, leader, term)

    def _check_leader(self, raft: Raft, leader: NodeId | None, term: Term) -> None:
        now = time.monotonic()
        if leader is None:
            if self._led_by is not None and self._leaderless_since is None:
                self._leaderless_since = now
                log.info("no leader", last=_name(raft, self._led_by[0]), term=term)
            return
        if (leader, term) != self._led_by:
            self._led_by = (leader, term)
            self._statistics.leader_changes += 1
            name, own = _name(raft, leader), leader == raft.id
            without = {} if self._leaderless_since is None else {"seconds": now - self._leaderless_since}
            shown = {key: round(value, 3) for key, value in without.items()}
            log.info("leader elected", leader=name, term=term, this_node=own, **shown)
        self._leaderless_since = None


def _name(raft: Raft, id: NodeId) -> str:
    member = raft.membership.get(id)
    return member.name if member is not None else id
