"""What a node counts, since its start: plain numbers, for whoever shows them."""

import time
from collections import deque
from dataclasses import dataclass, field
from time import monotonic

from wolfscale import logs
from wolfscale.histogram import Histogram
from wolfscale.raft.core import Raft
from wolfscale.raft.types import NodeId, Role, Term

log = logs.logger("wolfscale.node.elections")


class PendingCommits:
    """The proposals that are not committed yet, in the order of the log.

    Args:
        seconds: gets the time from proposal to commit, for each entry.
    """

    def __init__(self, seconds: Histogram) -> None:
        self._seconds = seconds
        # The last index of each proposal, when it was made, and its entries.
        self._proposals: deque[tuple[int, float, int]] = deque()

    def add(self, index: int, entries: int) -> None:
        """Note that entries were proposed, up to an index."""
        self._proposals.append((index, monotonic(), entries))

    def committed(self, index: int) -> None:
        """Note that the log is committed up to an index."""
        proposals = self._proposals
        while proposals and proposals[0][0] <= index:
            _, proposed_at, entries = proposals.popleft()
            self._seconds.observe(monotonic() - proposed_at, entries)

    def clear(self) -> None:
        """Forget all proposals, since the leadership has ended."""
        self._proposals.clear()


@dataclass(slots=True, kw_only=True)
class DiskStatistics:
    """What went to the log's segments.

    Attributes:
        appended_bytes: bytes written.
        writes: times that something was written.
        fsync_seconds: how long each sync took.
    """

    appended_bytes: int = 0
    writes: int = 0
    fsync_seconds: Histogram = field(default_factory=Histogram)


@dataclass(slots=True, kw_only=True)
class RaftStatistics:
    """What happened around the Raft core.

    Attributes:
        elections: times that this node stood for election.
        elections_won: times that it became leader.
        leader_changes: times that it learned of another leader than before.
        proposals: entries that it appended as the leader.
        proposed_bytes: their data.
        commit_seconds: on the leader, from a proposal to its commit, for each entry.
    """

    elections: int = 0
    elections_won: int = 0
    leader_changes: int = 0
    proposals: int = 0
    proposed_bytes: int = 0
    commit_seconds: Histogram = field(default_factory=Histogram)


class Elections:
    """Looks at a core after each change of its role, term or leader.

    Args:
        statistics: where elections are counted.
    """

    def __init__(self, statistics: RaftStatistics) -> None:
        self._statistics = statistics
        self._role = Role.FOLLOWER
        self._term = Term(0)
        self._led_by: tuple[NodeId, Term] | None = None
        self._leaderless_since: float | None = None

    def look(self, raft: Raft) -> None:
        """Take note of what is new."""
        role, term, leader = raft.role, raft.term, raft.leader
        stands = role is Role.CANDIDATE and (self._role, self._term) != (role, term)
        wins = role is Role.LEADER and (self._role, self._term) != (role, term)
        # A member that has nobody to ask stands and wins between two looks.
        if stands or (wins and (self._role, self._term) != (Role.CANDIDATE, term)):
            self._statistics.elections += 1
            log.info("standing for election", term=term)
        self._statistics.elections_won += wins
        self._role, self._term = role, term
        self._look_at_leader(raft, leader, term)

    def _look_at_leader(self, raft: Raft, leader: NodeId | None, term: Term) -> None:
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
