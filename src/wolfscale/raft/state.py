"""The election, leader and follower code share one member's state and its outgoing messages."""

from random import Random

from wolfscale.errors import InvariantError
from wolfscale.raft.log import RaftLog
from wolfscale.raft.membership import MembershipHistory
from wolfscale.raft.messages import Message
from wolfscale.raft.types import (
    HardState,
    Index,
    Membership,
    NodeId,
    RaftConfig,
    Role,
    Suffrage,
    Term,
)


class State:
    """The parts of the Raft core modify this shared state, and `Raft.ready` collects the changes."""

    __slots__ = (
        "after_persist",
        "commit_index",
        "config",
        "hard_state",
        "id",
        "ignored_messages",
        "leader",
        "log",
        "matched",
        "memberships",
        "messages",
        "now",
        "random",
        "reads",
        "role",
        "term",
    )

    def __init__(
        self,
        *,
        config: RaftConfig,
        log: RaftLog,
        hard_state: HardState,
        memberships: MembershipHistory,
        random: Random,
    ) -> None:
        self.config = config
        self.id = config.id
        self.log = log
        self.hard_state, self.term = hard_state, hard_state.term
        self.memberships = memberships
        self.random = random
        self.role = Role.FOLLOWER
        self.leader: NodeId | None = None
        self.commit_index = log.base.index
        self.matched = Index(0)
        """A follower's log is known to match that of the current term's leader up to this index."""
        self.now = 0
        self.messages: list[tuple[NodeId, Message]] = []
        self.after_persist: list[tuple[NodeId, Message]] = []
        self.reads: list[tuple[bytes, Index]] = []
        self.ignored_messages = 0

    @property
    def vote(self) -> NodeId | None:
        """Return the candidate that this member voted for in the current term, if any."""
        return self.hard_state.vote

    @property
    def membership(self) -> Membership:
        """Return the membership in force."""
        return self.memberships.current

    @property
    def may_stand(self) -> bool:
        """Return whether this member may be elected, as a voter or witness of the current membership."""
        member = self.membership.get(self.id)
        return member is not None and member.votes

    @property
    def is_witness(self) -> bool:
        """Return whether this member is a witness."""
        member = self.membership.get(self.id)
        return member is not None and member.suffrage is Suffrage.WITNESS

    def send(self, to: NodeId, message: Message) -> None:
        """Queue a message that may be sent without waiting for the disk."""
        self.messages.append((to, message))

    def send_after_persist(self, to: NodeId, message: Message) -> None:
        """Queue a message that may be sent only once the member's current state is durable."""
        self.after_persist.append((to, message))

    def enter_term(self, term: Term) -> None:
        """Advance to `term`, and clear the vote if the term is new."""
        if term < self.term:
            raise InvariantError(f"{self.id} would go back from term {self.term} to {term}")
        if term > self.term:
            self.hard_state, self.term = HardState(term=term, vote=None), term
            self.matched = Index(0)

    def cast_vote(self, vote: NodeId) -> None:
        """Vote for a candidate; a member may vote for only one candidate in each term."""
        if self.vote not in {None, vote}:
            raise InvariantError(f"{self.id} would vote for {vote} after {self.vote} in term {self.term}")
        if self.vote is None:
            self.hard_state = HardState(term=self.term, vote=vote)

    def commit(self, index: Index) -> None:
        """Advance the commit index to `index`; the commit index never decreases."""
        if index > self.commit_index:
            if index > self.log.last_index:
                raise InvariantError(f"{self.id} would commit {index}, its log ends at {self.log.last_index}")
            self.commit_index = index

    def is_covered_by(self, last_term: Term, last_index: Index) -> bool:
        """Return whether a log with this last entry is at least as up to date as ours (thesis 3.6.1)."""
        return (last_term, last_index) >= (self.log.last_term, self.log.last_index)
