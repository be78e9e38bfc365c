"""Leader election decides when a member campaigns and which candidate gets its vote.

Before a member becomes a candidate, it asks whether it would win (pre-vote, thesis 9.6). The term therefore
grows only for an election that can succeed, and a member that returns from a partition disrupts nobody. A
member that still hears its leader ignores vote requests, unless the leader itself started the election
(thesis 4.2.3).

The timer has two waits. The long wait, an election timeout plus a few ticks, detects an unresponsive leader;
it is staggered among the voters to avoid split votes. The short wait, a few ticks that double with every
failure, applies after a split vote and when the leader is *known* to be gone.
"""

from collections.abc import Callable

from wolfscale.raft.lease import Clock
from wolfscale.raft.messages import (
    PreVoteResponse,
    RequestPreVote,
    RequestVote,
    TimeoutNow,
    VoteResponse,
)
from wolfscale.raft.quorum import Tally, tally
from wolfscale.raft.state import State
from wolfscale.raft.types import LeaderLoss, NodeId, Role, Suffrage, Term

TURN_TICKS = 2
"""The election timeouts of successive voters are staggered by this many ticks."""

SHORT_WAIT_TICKS = 3
"""A failed candidate first waits at most this many ticks; each further failure doubles the limit."""

WITNESS_DELAY_TICKS = 2
"""A witness adds this many ticks to its short waits, so that a voter that can win campaigns first."""

LATE_TICKS = 2
"""A member that campaigns late adds this many ticks to its short waits.

To its long wait it adds `TURN_TICKS` for each other voter.
"""


class Election:
    """This class runs one member's election timer and campaigns, and casts and counts votes.

    Args:
        state: the member's state.
        clock: the clock of read leases.
        won: is called with the seconds for which no elector has led or heard a leader.
    """

    __slots__ = (
        "_clock",
        "_elapsed",
        "_failures",
        "_quiet_ms",
        "_quiet_since",
        "_state",
        "_timeout",
        "_unresponsive",
        "_votes",
        "_waits_long",
        "_won",
        "is_late",
        "loss",
    )

    def __init__(self, state: State, clock: Clock, won: Callable[[float], None]) -> None:
        self.is_late = False
        """When this flag is set, the member campaigns late so that another member wins."""
        self.loss: tuple[Term, LeaderLoss] | None = None
        """This voter has given up the leader of that term for that reason, and has not heard it since."""
        self._state = state
        self._won = won
        self._clock = clock
        self._quiet_since = clock()
        """This member has neither led nor heard a leader since this time, which a restart resets."""
        self._quiet_ms = 0
        """This is the least `quiet_ms` among the votes that this candidate has got."""
        self._votes: dict[NodeId, bool] = {}
        self._failures = 0
        self._elapsed = 0
        self._timeout = 0
        self._waits_long = False
        self._unresponsive: NodeId | None = None
        """The current long wait detects the silence of this leader."""
        self.wait_long()
        if self._is_alone():
            self._timeout = 1
            self._waits_long = False

    def _is_alone(self) -> bool:
        voters = self._state.membership.voters()
        return len(voters) == 1 and voters[0].id == self._state.id

    @property
    def defends_leader(self) -> bool:
        """Return whether this member leads, or has heard its leader within the election timeout."""
        state = self._state
        if state.role is Role.LEADER:
            return True
        return state.leader is not None and self._elapsed < state.config.election_ticks

    @property
    def quiet_ticks(self) -> int:
        """Return the ticks of one heartbeat interval if no timeout is due within two, otherwise 0."""
        config = self._state.config
        left = min(self._timeout, config.election_ticks) - self._elapsed
        is_far = self._state.leader is not None and left > 2 * config.heartbeat_ticks
        return config.heartbeat_ticks if is_far else 0

    def tick(self) -> None:
        """Advance the election timer of a non-leader by one tick, and campaign when it expires."""
        self._elapsed += 1
        if self._elapsed >= self._timeout + self._lateness():
            self._forget_leader(LeaderLoss.TIMEOUT)
            if self._state.may_stand:
                self.ask()

    def _forget_leader(self, loss: LeaderLoss) -> None:
        state = self._state
        if state.leader is not None and state.may_stand:
            self.loss = state.term, loss
        state.leader = None

    def _lateness(self) -> int:
        if not self.is_late:
            return 0
        return TURN_TICKS * (len(self._state.membership.voters()) - 1) if self._waits_long else LATE_TICKS

    def wait_long(self) -> None:
        """Restart the election timer with the long wait, which detects an unresponsive leader."""
        state = self._state
        election = state.config.election_ticks
        self._waits_long = True
        self._elapsed = 0
        self._unresponsive = state.leader
        # Add one tick: voters that heard the leader's last message at the same time may be a tick behind.
        self._timeout = (
            1 + election + TURN_TICKS * self._stagger_position() + state.random.randrange(TURN_TICKS)
        )
        if state.is_witness:
            self._timeout += election

    def _stagger_position(self) -> int:
        """Return this member's position among the voters that could succeed the leader."""
        state = self._state
        others = [member.number for member in state.membership.voters() if member.id != state.leader]
        own = state.membership.get(state.id)
        return sum(number < own.number for number in others) if own is not None else len(others)

    def _wait_briefly(self) -> None:
        """Restart the election timer with the short wait, after a failed or abandoned campaign."""
        state = self._state
        longest = min(SHORT_WAIT_TICKS << min(self._failures, 16), state.config.election_ticks)
        self._failures += 1
        self._waits_long = False
        self._elapsed = 0
        self._timeout = 1 + state.random.randrange(longest)
        if state.is_witness:
            self._timeout += WITNESS_DELAY_TICKS

    def leader_heard(self) -> None:
        """Reset the election timer after a message from the current leader."""
        self._failures = 0
        self._elapsed = 0
        self._quiet_since = self._clock()
        if not self._waits_long or self._unresponsive != self._state.leader:
            if self.loss is not None and self.loss[0] == self._state.term:
                self.loss = None
            self.wait_long()

    def stepped_down(self, former: Role) -> None:
        """Restart the election timer on becoming a follower; a former candidate retries soon."""
        if former is Role.LEADER:
            # It has counted itself in each majority that confirmed a lease.
            self._quiet_since = self._clock()
        if former in {Role.PRE_CANDIDATE, Role.CANDIDATE}:
            self._wait_briefly()
        else:
            self.wait_long()

    def leader_lost(self) -> None:
        """Forget the leader after its link is lost, and start a pre-vote now or at the next tick."""
        state = self._state
        self._forget_leader(LeaderLoss.DISCONNECTION)
        self._failures = 0
        delay = state.random.randrange(2) + (WITNESS_DELAY_TICKS if state.is_witness else 0)
        if not state.may_stand:
            return
        if delay or self.is_late:
            self._waits_long = False
            self._elapsed = 0
            self._timeout = delay
        else:
            self.ask()

    def link_up(self, peer: NodeId) -> None:
        """Resend this candidate's vote or pre-vote request to a peer that has just connected."""
        member = self._state.membership.get(peer)
        if member is None or not member.votes or peer in self._votes:
            return
        if self._state.role is Role.PRE_CANDIDATE:
            self._state.send(peer, self._pre_vote_request())
        elif self._state.role is Role.CANDIDATE:
            self._state.send_after_persist(peer, self._vote_request(transfer=False))

    def ask(self) -> None:
        """Start a pre-vote, which asks the other voters whether this member would win."""
        state = self._state
        state.role = Role.PRE_CANDIDATE
        state.leader = None
        self.wait_long()
        self._votes = {state.id: True}
        if self._count() is Tally.WON:
            self.stand(transfer=False)
            return
        for peer in self._other_voters():
            state.send(peer, self._pre_vote_request())

    def stand(self, *, transfer: bool) -> None:
        """Become a candidate in a new term; the member's own vote counts only once it is on disk."""
        state = self._state
        state.enter_term(Term(state.term + 1))
        state.cast_vote(state.id)
        state.role = Role.CANDIDATE
        state.leader = None
        self.wait_long()
        own = self._vote_response(granted=True)
        self._votes, self._quiet_ms = {}, own.quiet_ms
        state.send_after_persist(state.id, own)
        for peer in self._other_voters():
            state.send_after_persist(peer, self._vote_request(transfer=transfer))

    def _other_voters(self) -> list[NodeId]:
        return [member.id for member in self._state.membership.voters() if member.id != self._state.id]

    def _pre_vote_request(self) -> RequestPreVote:
        log = self._state.log
        return RequestPreVote(
            term=Term(self._state.term + 1), last_index=log.last_index, last_term=log.last_term
        )

    def _vote_request(self, *, transfer: bool) -> RequestVote:
        log = self._state.log
        return RequestVote(
            term=self._state.term, last_index=log.last_index, last_term=log.last_term, transfer=transfer
        )

    def _vote_response(self, *, granted: bool) -> VoteResponse:
        quiet_ms = int(1000 * (self._clock() - self._quiet_since))
        return VoteResponse(term=self._state.term, granted=granted, quiet_ms=quiet_ms)

    def _count(self) -> Tally:
        return tally((member.id for member in self._state.membership.voters()), self._votes)

    def on_request_pre_vote(self, sender: NodeId, request: RequestPreVote) -> None:
        """Respond to a pre-vote request with whether this member would vote for the sender."""
        state = self._state
        covered = state.is_covered_by(request.last_term, request.last_index)
        if request.term <= state.term or self.defends_leader or not covered:
            state.send(sender, PreVoteResponse(term=state.term, granted=False))
            if not covered and state.leader is None and state.role is Role.FOLLOWER:
                if state.may_stand and not self._waits_long:
                    self.ask()  # the leader is known to be gone, and this member's log is newer
                else:
                    self._expect_to_be_better()
            return
        state.send(sender, PreVoteResponse(term=request.term, granted=True))
        if state.role is Role.FOLLOWER or (
            state.role is Role.PRE_CANDIDATE and self._rank(sender, request) > self._own_rank()
        ):
            state.role = Role.FOLLOWER
            # Otherwise this member would ignore the vote request that it has just promised to grant.
            self._forget_leader(LeaderLoss.TIMEOUT)
            self._wait_briefly()

    def _expect_to_be_better(self) -> None:
        """Campaign soon, because the current candidate has an older log than this member."""
        if self._state.may_stand and self._timeout - self._elapsed > SHORT_WAIT_TICKS:
            self._wait_briefly()

    def _rank(self, sender: NodeId, request: RequestPreVote) -> tuple[int, int, bool, NodeId]:
        """Return the key that ranks simultaneous pre-candidates; the lower one withdraws."""
        member = self._state.membership.get(sender)
        is_voter = member is not None and member.suffrage is Suffrage.VOTER
        return request.last_term, request.last_index, is_voter, sender

    def _own_rank(self) -> tuple[int, int, bool, NodeId]:
        return self._rank(self._state.id, self._pre_vote_request())

    def on_pre_vote_response(self, sender: NodeId, response: PreVoteResponse) -> None:
        """Count the sender's pre-vote, and become a candidate on reaching a majority."""
        state = self._state
        if state.role is not Role.PRE_CANDIDATE:
            return
        if response.granted and response.term != state.term + 1:
            return
        self._record(sender, response.granted)
        if self._count() is Tally.WON:
            self.stand(transfer=False)

    def on_request_vote(self, sender: NodeId, request: RequestVote) -> None:
        """Grant or refuse a vote request of the current term."""
        state = self._state
        if request.transfer:
            self.loss = Term(request.term - 1), LeaderLoss.TRANSFER
        free = state.vote == sender or (state.vote is None and state.leader is None)
        covered = state.is_covered_by(request.last_term, request.last_index)
        granted = free and covered
        if granted:
            state.cast_vote(sender)
            self.wait_long()
        elif state.role is Role.CANDIDATE:
            self._wait_briefly()
        elif not covered and state.leader is None and state.role is not Role.LEADER:
            self._expect_to_be_better()
        state.send_after_persist(sender, self._vote_response(granted=granted))

    def on_vote_response(self, sender: NodeId, response: VoteResponse) -> None:
        """Count a vote of the current term, and become leader on reaching a majority."""
        if self._state.role is not Role.CANDIDATE:
            return
        self._record(sender, response.granted)
        if response.granted:
            self._quiet_ms = min(self._quiet_ms, response.quiet_ms)
        if self._count() is Tally.WON:
            self._won(self._quiet_ms / 1000)

    def _record(self, sender: NodeId, granted: bool) -> None:
        """Record a vote; the first refusal in a campaign shortens the wait for the next attempt."""
        refused_before = False in self._votes.values()
        self._votes.setdefault(sender, granted)
        if not granted and not refused_before:
            self._wait_briefly()

    def on_timeout_now(self, sender: NodeId, message: TimeoutNow) -> None:
        """Start an election at once, because the leader is transferring leadership to this member."""
        state = self._state
        if state.may_stand and state.role is not Role.LEADER and state.leader in {None, sender}:
            self.loss = state.term, LeaderLoss.TRANSFER
            self.stand(transfer=True)
