"""A leader grants read leases to prompt voters, and commits only what each holder has received.

A voter is prompt if it responds about as soon as the majority does. The leader measures that for entries and
for rounds of heartbeats, with or without a lease, so a distant voter never gets one. A holder's late rounds
do not count, since they hold up no commit, and a busy voter's reads would cost far more without the lease.
"""

from collections import defaultdict
from math import inf

from wolfscale.raft.lease import HOLD_SECONDS, Clock, may_hold
from wolfscale.raft.state import State
from wolfscale.raft.types import Index, NodeId

GRACE_SECONDS = 0.005
"""A holder may respond this much later than the majority, on average."""
LATE_ROUND_SECONDS = GRACE_SECONDS / 2
"""A late round counts for at most this: a distant voter is late in all rounds, a busy one only in some."""
MAX_DELAY_SECONDS = 0.1
"""A lease is not renewed once its holder's delays beyond the grace add up to this."""
FIRST_BAN_SECONDS, LAST_BAN_SECONDS = 2.0, 256.0
"""The time without a lease after that doubles from the first value up to the last."""
PROBATION_SECONDS = 60.0
"""It starts at the first value again for a voter that was prompt for this long after its ban."""


class _Pursuit:
    """A pursuit times how long one voter takes to reach a number that the majority has reached."""

    __slots__ = ("goal", "reached", "since")

    def __init__(self) -> None:
        self.goal = self.reached = 0
        self.since = inf
        """The majority reached `goal` at this time; it is infinite once the voter has too."""


class _Voter:
    """This object holds one voter's lease, and decides from its delays whether it gets another."""

    __slots__ = ("_ban", "_banned_until", "_delay", "_granted_until", "entries", "rounds", "until")

    def __init__(self, until: float = -inf) -> None:
        self.until = until
        """Commits wait for the voter until this time."""
        self.entries, self.rounds = _Pursuit(), _Pursuit()
        self._delay = GRACE_SECONDS  # It must first show that it is prompt.
        self._granted_until = self._banned_until = -inf
        self._ban = FIRST_BAN_SECONDS

    def expect(self, pursuit: _Pursuit, number: int, now: float) -> None:
        """Note that the majority has reached a number."""
        if number > pursuit.goal and pursuit.since == inf:
            pursuit.goal, pursuit.since = number, now
            self.reach(pursuit, pursuit.reached, now)

    def reach(self, pursuit: _Pursuit, number: int, now: float) -> None:
        """Note that the voter has reached a number."""
        if number > pursuit.reached:
            pursuit.reached = number
        if number < pursuit.goal or pursuit.since == inf:
            return
        since, pursuit.since = pursuit.since, inf
        late = now - since - GRACE_SECONDS
        if pursuit is self.rounds:
            late = min(late, 0.0 if since < self._granted_until else LATE_ROUND_SECONDS)
        self._delay = min(max(0.0, self._delay + late), MAX_DELAY_SECONDS)
        if self._delay == MAX_DELAY_SECONDS and since < self._granted_until:
            is_relapse = since < self._banned_until + PROBATION_SECONDS
            self._ban = min(2 * self._ban, LAST_BAN_SECONDS) if is_relapse else FIRST_BAN_SECONDS
            self._banned_until, self._granted_until = now + self._ban, -inf

    def grant(self, now: float) -> bool:
        """Grant or renew the lease if the voter is prompt, and return whether it is."""
        overdue = max(0.0, now - min(self.entries.since, self.rounds.since) - GRACE_SECONDS)
        allowed = MAX_DELAY_SECONDS if now < self._granted_until else GRACE_SECONDS
        if now < self._banned_until or self._delay + overdue >= allowed:
            return False
        self.until = self._granted_until = now + HOLD_SECONDS
        return True


class LeaseGrants:
    """This class keeps the leases of one term, and those that earlier leaders may have granted.

    Args:
        state: the state of the member that has just been elected.
        clock: the leader's clock; with None it neither grants nor honours leases.

    Attributes:
        held_until: the time at which the first lease ends that holds up a commit; infinite if none does.
    """

    __slots__ = ("_clock", "_confirmed", "_is_on", "_state", "_voters", "held_until")

    def __init__(self, state: State, clock: Clock | None) -> None:
        self._state = state
        self._clock, self._is_on = clock or float, clock is not None
        self.held_until, self._confirmed = inf, 0
        # A voter may have a lease until the change that takes its vote is committed.
        former = state.memberships.at(max(state.commit_index, Index(state.memberships.current_index - 1)))
        inherited = {
            member.id: _Voter(self._clock() + HOLD_SECONDS)
            for membership in (former, state.membership)
            for member in membership.members
            if self._is_on and member.id != state.id and may_hold(membership, member.id)
        }
        self._voters = defaultdict(_Voter, inherited)

    def grant(self, id: NodeId) -> bool:
        """Have commits wait for a member from now on, unless it gets no lease; return whether it does."""
        state = self._state
        committed = state.memberships.at(state.commit_index)
        if not (self._is_on and may_hold(state.membership, id) and may_hold(committed, id)):
            return False
        return id == state.id or self._voters[id].grant(self._clock())

    def limit(self, durable: Index) -> Index:
        """Return how far the holders let the leader commit, given the index that a majority has on disk."""
        now, index, self.held_until = self._clock(), durable, inf
        for voter in self._voters.values():
            voter.expect(voter.entries, durable, now)
            if now < voter.until and voter.entries.reached < durable:
                index = min(index, Index(voter.entries.reached))
                self.held_until = min(self.held_until, voter.until)
        return index

    @property
    def has_expired(self) -> bool:
        """Return whether a lease that held up a commit has ended."""
        return self.held_until != inf and self._clock() >= self.held_until

    def on_received(self, id: NodeId, index: Index) -> None:
        """Note that a member's log matches up to an index, on disk or not."""
        voter = self._voters[id]
        voter.reach(voter.entries, index, self._clock())

    def on_round(self, id: NodeId, round: int, confirmed: int) -> None:
        """Note a member's response to a round of heartbeats, and the majority's newest round."""
        # A voter that was timed from any later moment would seem prompter than it is.
        now, is_new, self._confirmed = self._clock(), confirmed > self._confirmed, confirmed
        for other, voter in self._voters.items():
            if other == id:
                voter.reach(voter.rounds, round, now)
            if is_new:
                voter.expect(voter.rounds, confirmed, now)
