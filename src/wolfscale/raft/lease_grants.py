"""A leader grants read leases to prompt voters, and commits only what each holder has received.

The leader measures how much later than the majority each voter responds, with or without a lease. A voter
gets none if commits would wait for it longer than its budget allows, or if it is distant. The budget alone
would admit a distant voter while commits are rare, although it delays each of them.
"""

from collections import defaultdict
from math import exp, inf

from wolfscale.raft.lease import HOLD_SECONDS, Clock, may_hold
from wolfscale.raft.quorum import majority
from wolfscale.raft.state import State
from wolfscale.raft.types import Index, NodeId

GRACE_SECONDS = 0.005
"""A response is late if it comes more than this after the majority's."""
OVERDUE_SECONDS = 0.1
"""No lease is renewed while a response is this late, which limits the wait of a single commit."""
MEMORY_SECONDS = 3.0
"""Past waits fade with this time constant."""
BUDGET_SECONDS = 0.07 * MEMORY_SECONDS
"""A holder's waits may add up to this. That is under a tenth of the time, as its last lease must run out."""
USUAL_FACTOR = 3
"""The budget grows by this many times the majority's waits, since busy machines make all voters late."""
NEAR, DISTANT = 2, 30
"""A voter gets a lease below the first distance, and loses it at the second."""


class _Pursuit:
    """A pursuit times how long one voter takes to reach a number that the majority has reached."""

    __slots__ = ("goal", "reached", "since")

    def __init__(self) -> None:
        self.goal = self.reached = 0
        self.since = inf
        """The majority reached `goal` at this time; it is infinite once the voter has too."""


class _Voter:
    """This object holds one voter's lease, and decides from its delays whether it gets another."""

    __slots__ = ("_distance", "_granted_until", "_waited", "_waited_at", "entries", "rounds", "until")

    def __init__(self, until: float = -inf) -> None:
        self.until = until
        """Commits wait for the voter until this time."""
        self.entries, self.rounds = _Pursuit(), _Pursuit()
        self._distance = NEAR
        """This count rises while over two thirds of the responses are late, and falls otherwise."""
        self._waited = 0.0
        self._granted_until = self._waited_at = -inf

    def waited(self, now: float) -> float:
        """Return the seconds that commits have lately waited for the voter, or would have with a lease."""
        return self._waited * exp((self._waited_at - now) / MEMORY_SECONDS)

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
        if now - since <= GRACE_SECONDS:
            self._distance = max(0, self._distance - 2)
            return
        if pursuit is self.entries:
            self._waited, self._waited_at = self.waited(now) + min(now - since, HOLD_SECONDS), now
        elif since < self._granted_until:
            return  # A late round holds up no commit, and a busy voter's reads need the lease most.
        self._distance = min(self._distance + 1, DISTANT)

    def grant(self, now: float, usual_seconds: float) -> bool:
        """Grant or renew the lease if the voter is prompt, and return whether it is."""
        overdue = now - min(self.entries.since, self.rounds.since) - GRACE_SECONDS
        excess = self.waited(now) - USUAL_FACTOR * usual_seconds
        if now < self._granted_until:
            is_prompt = excess < BUDGET_SECONDS and self._distance < DISTANT and overdue < OVERDUE_SECONDS
        else:
            is_prompt = excess < BUDGET_SECONDS / 2 and self._distance < NEAR and overdue < GRACE_SECONDS
        if is_prompt:
            self.until = self._granted_until = now + HOLD_SECONDS
        return is_prompt


class LeaseGrants:
    """This class keeps the leases of one term, and those that earlier leaders may have granted.

    Args:
        state: the state of the member that has just been elected.
        clock: the leader's clock; with None it neither grants nor honours leases.
        quiet_seconds: no earlier leader has had a lease confirmed for this long.

    Attributes:
        held_until: the time at which the first lease ends that holds up a commit; infinite if none does.
    """

    __slots__ = ("_clock", "_confirmed", "_is_on", "_state", "_voters", "held_until")

    def __init__(self, state: State, clock: Clock | None, quiet_seconds: float) -> None:
        self._state = state
        self._clock, self._is_on = clock or float, clock is not None
        self.held_until, self._confirmed = inf, 0
        # A voter may have a lease until the change that takes its vote is committed.
        former = state.memberships.at(max(state.commit_index, Index(state.memberships.current_index - 1)))
        inherited = {
            member.id: _Voter(self._clock() - quiet_seconds + HOLD_SECONDS)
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
        return id == state.id or self._voters[id].grant(self._clock(), self._usual_wait())

    def _usual_wait(self) -> float:
        """Return the waits for the slowest member of the promptest majority, which includes the leader."""
        now, members = self._clock(), self._state.membership.voters()
        waits = sorted(self._voters[each.id].waited(now) for each in members if each.id in self._voters)
        return max(waits[: majority(len(members)) - 1], default=0.0)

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
