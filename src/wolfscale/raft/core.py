"""The Raft core implements one member, and has no clock, socket, disk or randomness of its own."""

from collections.abc import Callable, Sequence
from math import inf
from random import Random

from wolfscale.errors import InvariantError
from wolfscale.raft.election import Election
from wolfscale.raft.errors import NotLeader, ProposalDropped
from wolfscale.raft.following import Following
from wolfscale.raft.leadership import Leadership
from wolfscale.raft.lease import Clock, Lease
from wolfscale.raft.lease_grants import LeaseGrants
from wolfscale.raft.log import LogReader, RaftLog
from wolfscale.raft.membership import MembershipHistory, find_memberships
from wolfscale.raft.messages import (
    Append,
    AppendResponse,
    Heartbeat,
    HeartbeatResponse,
    InstallBase,
    Message,
    PreVoteResponse,
    ReadRequest,
    ReadResponse,
    Receipt,
    RequestPreVote,
    RequestVote,
    TimeoutNow,
    VoteResponse,
)
from wolfscale.raft.ready import RaftStatus, Ready
from wolfscale.raft.state import State
from wolfscale.raft.types import (
    HardState,
    Index,
    LeaderLoss,
    Membership,
    NodeId,
    RaftConfig,
    Role,
    Term,
)

MAX_TERM = (1 << 62) - 1
"""A message with a higher term is ignored, since no real cluster can hold that many elections."""


class Raft:
    """A Raft member takes its inputs as method calls and returns the resulting work from `ready`.

    The class is not thread-safe, and blocks only in the owner's `LogReader`. An `InvariantError` from any
    method means that a safety property of Raft is violated, and the owner must stop.
    """

    def __init__(
        self,
        *,
        config: RaftConfig,
        log: LogReader,
        hard_state: HardState,
        random: Random,
        memberships: Sequence[tuple[Index, Membership]] | None = None,
        new_token: Callable[[], bytes] = bytes,
        clock: Clock | None = None,
    ) -> None:
        """Start a member from its durable log, term and vote.

        Args:
            config: the member's identity, timeouts and limits.
            log: the member's log. A cluster's first member begins with a base at index 0 whose membership
                contains only that member.
            hard_state: the member's stored term and vote.
            random: the source of the random waits; equal seeds and inputs give equal outputs.
            memberships: all `MEMBERSHIP` entries of the log, oldest first, if the owner knows them; otherwise
                the whole log is scanned for them.
            new_token: returns the token for the first entry of a term that this member leads.
            clock: the clock of read leases; with None the member neither holds nor honours one.
        """
        last_term = log.term(log.last_index)
        if last_term > hard_state.term:
            # The entries became durable but their term did not, so no vote was sent in that term either.
            hard_state = HardState(term=last_term, vote=None)
        if memberships is None:
            memberships = find_memberships(log)
        self._state = State(
            config=config,
            log=RaftLog(log),
            hard_state=hard_state,
            memberships=MembershipHistory(log.base, memberships),
            random=random,
        )
        self._election = Election(self._state, clock or float, self._become_leader)
        self._following = Following(self._state)
        self._leadership: Leadership | None = None
        self._new_token = new_token
        self._clock = clock
        self.lease = Lease(self._state, clock)
        """The owner reads the results of `confirm_reads` here, after it has taken the Readys."""
        self._number = 0
        self._own_responses: list[tuple[int, Message]] = []
        self._reported_hard_state = hard_state
        self._reported_commit = self._state.commit_index
        self._reported_role = self._role_summary()

    # Inputs

    def tick(self) -> None:
        """Advance the member's logical clock by one tick."""
        self._state.now += 1
        if self._leadership is None:
            self._following.tick()
            self._election.tick()
        elif not self._leadership.tick():
            self._become_follower(self._state.term, None)

    @property
    def quiet_ticks(self) -> int:
        """Return how many of the next ticks will send nothing unless an input arrives.

        The owner may deliver these ticks late, as long as it does so before the next input.
        """
        if self._leadership is not None:
            return self._leadership.quiet_ticks
        return 0 if self._following.owes_response else self._election.quiet_ticks

    def step(self, sender: NodeId, message: Message) -> None:
        """Process a message from a peer; an invalid message is dropped and counted.

        Raises:
            InvariantError: the message shows that two members lead one term, or that a committed entry was
                lost.
        """
        state = self._state
        if sender == state.id or message.term > MAX_TERM:
            state.ignored_messages += 1
            return
        match message:
            case RequestPreVote():
                self._election.on_request_pre_vote(sender, message)
            case PreVoteResponse() if message.granted:
                self._election.on_pre_vote_response(sender, message)
            case _:
                if message.term > state.term and not self._follow_later_term(sender, message):
                    return
                if message.term < state.term:
                    self._reject_earlier_term(sender, message)
                else:
                    self._dispatch(sender, message)

    def propose(self, datas: Sequence[bytes], *, term: Term | None = None) -> Index:
        """Append one `EVENTS` entry for each item, in order, and return the last entry's index.

        Args:
            datas: the entries' data.
            term: if given, the entries are appended only while this member leads that term.

        Raises:
            NotLeader: this member does not lead.
            ProposalDropped: this member leads another term, or leadership is being transferred.
        """
        leadership = self._leading()
        if term is not None and term != self._state.term:
            raise ProposalDropped(f"it was meant for term {term}, this is term {self._state.term}")
        return leadership.propose(datas)

    def change_membership(self, membership: Membership) -> Index:
        """Append a membership that differs by one member at most, and return its entry's index.

        Raises:
            NotLeader: this member does not lead.
            MembershipRefused: the change is not allowed, or not allowed yet.
            ProposalDropped: leadership is being transferred.
        """
        return self._leading().change_membership(membership)

    def transfer_leadership(self, to: NodeId | None = None) -> None:
        """Transfer leadership to the given voter, or by default to the most up-to-date voter.

        Proposals are refused until the transfer completes, or is aborted after an election timeout.

        Raises:
            NotLeader: this member does not lead.
            TransferRefused: there is no such voter.
        """
        self._leading().transfer(to)

    def campaign_late(self, late: bool) -> None:
        """Set whether this member delays its campaigns, so that another member wins the election.

        A delayed member still campaigns a few ticks later, and at once if its log is longer than the
        candidate's.
        """
        self._election.is_late = late

    def announce_commits(self, limit: Index | None) -> None:
        """Tell the followers of no commit after an index for the rest of this leadership; None lifts that."""
        if self._leadership is not None:
            self._leadership.announce_limit = None if limit is None else min(limit, self.commit_index)

    def read_index(self, context: bytes) -> None:
        """Request a read index that covers all entries committed so far; it arrives in `Ready.reads`.

        A leader that steps down drops its pending reads. The owner learns this from the role change.

        Raises:
            NotLeader: this member does not lead.
        """
        self._leading().read(context)

    def confirm_reads(self, *, wants_lease: bool = False) -> int:
        """Ask the leader what is committed, and return the number that `lease.confirmed` will then reach.

        A request may get no response, so the owner repeats it.
        """
        state, request = self._state, self.lease.request(wants_lease=wants_lease)
        if self._leadership is not None:
            self._leadership.on_read_request(state.id, request)
        elif state.leader is not None:
            state.send(state.leader, request)
        return request.number

    def report_receipt(self) -> bool:
        """Tell the leader of entries that wait for the disk, if a lease needs that; return whether so."""
        leader = self._state.leader
        if leader is None or (receipt := self.lease.receipt()) is None:
            return False
        self._state.send(leader, receipt)
        return True

    def link_lost(self, peer: NodeId) -> None:
        """Handle a lost link to a peer: if the peer is the leader, skip the election timeout."""
        if peer == self._state.leader and peer != self._state.id:
            self._election.leader_lost()

    def link_up(self, peer: NodeId) -> None:
        """Handle a new link to a peer by resending messages that the old link may have lost."""
        if self._leadership is not None:
            self._leadership.link_up(peer)
        else:
            self._following.link_up()
            self._election.link_up(peer)

    def persisted(self, number: int) -> None:
        """Record that all Readys up to `number` are durable."""
        moved = self._state.log.persisted(number)
        while self._own_responses and self._own_responses[0][0] <= number:
            _, message = self._own_responses.pop(0)
            if message.term == self._state.term:
                self._dispatch(self._state.id, message)
        if moved and self._leadership is not None:
            self._leadership.maybe_commit()

    def compact(self, base_index: Index) -> None:
        """Record that the owner has compacted the log; `LogReader.base` already shows the new base."""
        self._state.memberships.compact(base_index)

    # Outputs

    def ready(self) -> Ready | None:
        """Return the next batch of work for the owner, or None if there is no work.

        The owner may call this method while earlier Readys are still being persisted.
        """
        state, log = self._state, self._state.log
        if self._leadership is not None:
            self._leadership.flush()
        hard_state = state.hard_state if state.hard_state is not self._reported_hard_state else None
        role = self._role_summary()
        if not (
            hard_state is not None
            or log.has_news
            or state.messages
            or state.after_persist
            or state.reads
            or (state.config.reports_commits and state.commit_index != self._reported_commit)
            or role != self._reported_role
        ):
            return None
        self._number += 1
        base, entries = log.hand_out()
        messages, after_persist = self._take_messages()
        if hard_state is not None or base is not None or entries:
            log.awaiting(self._number)
        elif not log.has_unpersisted:
            # The state that these messages acknowledge is already durable.
            messages += after_persist
            after_persist = []
        ready = Ready(
            number=self._number,
            hard_state=hard_state,
            base=base,
            entries=entries,
            messages=tuple(messages),
            messages_after_persist=tuple(after_persist),
            commit_index=state.commit_index if state.commit_index != self._reported_commit else None,
            reads=tuple(state.reads),
            role_changed=role != self._reported_role,
        )
        state.reads = []
        self._reported_hard_state = state.hard_state
        self._reported_commit = state.commit_index
        self._reported_role = role
        return ready

    def _take_messages(self) -> tuple[list[tuple[NodeId, Message]], list[tuple[NodeId, Message]]]:
        """Take the outgoing messages; hold back the member's vote for itself until it is durable."""
        state = self._state
        messages, state.messages = state.messages, []
        after_persist = []
        for to, message in state.after_persist:
            if to == state.id:
                self._own_responses.append((self._number, message))
            else:
                after_persist.append((to, message))
        state.after_persist = []
        return messages, after_persist

    def _role_summary(self) -> tuple[Role, Term, NodeId | None, Membership]:
        state = self._state
        return state.role, state.hard_state.term, state.leader, state.memberships.current

    @property
    def id(self) -> NodeId:
        """Return this member's id."""
        return self._state.id

    @property
    def role(self) -> Role:
        """Return this member's role in the current term."""
        return self._state.role

    @property
    def term(self) -> Term:
        """Return the current term."""
        return self._state.term

    @property
    def leader(self) -> NodeId | None:
        """Return the leader of the current term, or None if this member knows of no leader."""
        return self._state.leader

    @property
    def vote(self) -> NodeId | None:
        """Return the candidate that this member has voted for in the current term, if any."""
        return self._state.vote

    @property
    def leader_loss(self) -> tuple[Term, LeaderLoss] | None:
        """Return the latest term whose leader this member has given up, and the reason, if there is one."""
        return self._election.loss

    @property
    def is_leader(self) -> bool:
        """Return whether this member leads the current term."""
        return self._leadership is not None

    @property
    def commit_index(self) -> Index:
        """Return the index of the last committed entry, which may not be durable on this member yet."""
        return self._state.commit_index

    @property
    def last_index(self) -> Index:
        """Return the index of the last log entry, even if no Ready has contained it yet."""
        return self._state.log.last_index

    @property
    def persisted_index(self) -> Index:
        """Return the index of the last entry that is durable on this member."""
        return self._state.log.persisted_index

    @property
    def awaits_disk(self) -> bool:
        """Return whether a commit may be waiting for this member's disk.

        The result is False on a leader that has other voters, none of which is ahead of its disk.
        """
        return self._leadership is None or self._leadership.awaits_disk

    @property
    def held_until(self) -> float:
        """Return the time at which `ready` must be called, since a lease that holds up a commit ends."""
        return inf if self._leadership is None else self._leadership.grants.held_until

    @property
    def membership(self) -> Membership:
        """Return the current membership, which may not be committed yet."""
        return self._state.membership

    @property
    def membership_index(self) -> Index:
        """Return the index of the entry that holds the current membership.

        The membership is committed once the commit index reaches that entry.
        """
        return self._state.memberships.current_index

    def membership_at(self, index: Index) -> Membership:
        """Return the membership in force at `index`, which a log base at that index must store."""
        return self._state.memberships.at(index)

    @property
    def term_start_committed(self) -> bool:
        """Return whether this member leads and has committed an entry of its term."""
        return self._leadership is not None and self._leadership.term_start_committed

    @property
    def is_transferring(self) -> bool:
        """Return whether this member is transferring its leadership."""
        return self._leadership is not None and self._leadership.transfer_to is not None

    def status(self) -> RaftStatus:
        """Return a snapshot of the member's state."""
        state = self._state
        leadership = self._leadership
        return RaftStatus(
            id=state.id,
            role=state.role,
            term=state.term,
            leader=state.leader,
            commit_index=state.commit_index,
            last_index=state.log.last_index,
            persisted_index=state.log.persisted_index,
            base_index=state.log.base.index,
            membership=state.membership,
            transfer_to=leadership.transfer_to if leadership else None,
            ignored_messages=state.ignored_messages,
            peers=tuple(leadership.peers()) if leadership else (),
        )

    # Roles and terms

    def _leading(self) -> Leadership:
        if self._leadership is None:
            raise NotLeader(self._state.leader)
        return self._leadership

    def _become_leader(self, quiet_seconds: float) -> None:
        state = self._state
        state.role = Role.LEADER
        state.leader = state.id
        grants = LeaseGrants(state, self._clock, quiet_seconds)
        self._leadership = Leadership(state, self._new_token(), self.lease, grants)

    def _become_follower(self, term: Term, leader: NodeId | None) -> None:
        state = self._state
        former = state.role
        state.enter_term(term)
        state.role = Role.FOLLOWER
        state.leader = leader
        self._leadership = None
        self._election.stepped_down(former)

    def _follow_later_term(self, sender: NodeId, message: Message) -> bool:
        """Become a follower in a message's later term; return False for a disruptive vote request."""
        if isinstance(message, RequestVote) and not message.transfer and self._election.defends_leader:
            return False
        leads = isinstance(message, (Append, Heartbeat, InstallBase, TimeoutNow))
        self._become_follower(message.term, sender if leads else None)
        return True

    def _reject_earlier_term(self, sender: NodeId, message: Message) -> None:
        """Reject a message of an earlier term, so that its sender learns the current term."""
        state = self._state
        match message:
            case RequestVote():
                state.send_after_persist(sender, VoteResponse(term=state.term, granted=False))
            case Append() | Heartbeat() | InstallBase():
                state.send(
                    sender,
                    AppendResponse(
                        term=state.term,
                        accepted=False,
                        index=Index(0),
                        hint_index=Index(0),
                        hint_term=Term(0),
                    ),
                )

    def _dispatch(self, sender: NodeId, message: Message) -> None:
        """Pass a message of the current term to its handler."""
        match message:
            case Append():
                self._hear_leader(sender)
                self._following.on_append(sender, message)
            case AppendResponse():
                if self._leadership is not None:
                    self._leadership.on_append_response(sender, message)
            case Heartbeat():
                self._hear_leader(sender)
                self._following.on_heartbeat(sender, message)
            case HeartbeatResponse():
                if self._leadership is not None:
                    self._leadership.on_heartbeat_response(sender, message)
            case ReadRequest() if self._leadership is not None:
                self._leadership.on_read_request(sender, message)
            case ReadResponse():
                self.lease.on_response(message)
            case Receipt() if self._leadership is not None:
                self._leadership.on_receipt(sender, message)
            case InstallBase():
                self._hear_leader(sender)
                self._following.on_install_base(sender, message)
            case RequestVote():
                self._election.on_request_vote(sender, message)
            case VoteResponse():
                self._election.on_vote_response(sender, message)
            case PreVoteResponse():
                self._election.on_pre_vote_response(sender, message)
            case TimeoutNow():
                self._election.on_timeout_now(sender, message)

    def _hear_leader(self, sender: NodeId) -> None:
        """Accept the sender as leader of the current term; a candidate becomes a follower."""
        state = self._state
        if state.role is Role.LEADER or state.leader not in {None, sender}:
            raise InvariantError(f"{state.leader} and {sender} both lead term {state.term}")
        if state.role is not Role.FOLLOWER:
            self._become_follower(state.term, sender)
        state.leader = sender
        self._election.leader_heard()
