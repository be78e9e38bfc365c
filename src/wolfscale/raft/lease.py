"""A member learns that its log holds every committed entry: for one moment, or for the time of a lease.

DESIGN.md has the argument, and `lease_grants` the leader's side.
"""

from collections import deque
from collections.abc import Callable
from math import inf

from wolfscale.raft.messages import ReadRequest, ReadResponse, Receipt
from wolfscale.raft.state import State
from wolfscale.raft.types import Index, Membership, NodeId, Role, Suffrage, Term

Clock = Callable[[], float]
"""A clock returns seconds, and runs on while its process is stopped."""

LEASE_SECONDS = 0.35
"""A lease ends this long after it was requested, by its holder's clock."""
HOLD_SECONDS = 0.4
"""A leader honours a lease for this long by its own clock, which may therefore run 14 % faster."""
MAX_REQUESTS = 16
"""The times of this many requests for a lease are kept until their responses come."""


def may_hold(membership: Membership, id: NodeId) -> bool:
    """Return whether a member may hold a lease: it votes, and has data to read."""
    member = membership.get(id)
    return member is not None and member.suffrage is Suffrage.VOTER


class Lease:
    """This class numbers one member's read requests, and keeps what the responses have promised.

    Attributes:
        confirmed: the number of the newest request that has a response, which covers all earlier ones.
        term: the term of that response.
    """

    __slots__ = (
        *("_asked", "_clock", "_first", "_grant", "_index", "_number", "_reported", "_state"),
        *("_until", "confirmed", "term"),
    )

    def __init__(self, state: State, clock: Clock | None) -> None:
        self._state = state
        self._clock = clock
        self._first = self._number = self.confirmed = 0
        self._asked: deque[tuple[int, float]] = deque(maxlen=MAX_REQUESTS)
        self.term = Term(0)
        self._index = Index(0)
        self._until = -inf
        self._grant = Index(0), -inf
        """The newest lease is valid from this index on, and until this time."""
        self._reported = Term(0), Index(0)

    @property
    def is_covered(self) -> bool:
        """Return whether the log holds all that was committed when the request `confirmed` was made."""
        return self._holds(self._index)

    @property
    def until(self) -> float:
        """Return the time until which no entry is committed that this member's log lacks."""
        state = self._state
        if self.term != state.term or not may_hold(state.membership, state.id):
            return -inf
        index, until = self._grant
        return max(until, self._until) if self._holds(index) else self._until

    def request(self, *, wants_lease: bool) -> ReadRequest:
        """Return the next request for the leader."""
        if not self._first:
            # A response to the process before a restart must match no request of this one.
            self._first = self._number = 1 + self._state.random.getrandbits(62)
        self._number += 1
        if wants_lease and self._clock is not None:
            self._asked.append((self._number, self._clock()))
        return ReadRequest(term=self._state.term, number=self._number, wants_lease=wants_lease)

    def on_response(self, response: ReadResponse) -> None:
        """Note a response of the current term's leader."""
        if not self._first < response.number <= self._number:
            return
        if response.term != self.term:
            self.term, self._until, self._grant = response.term, -inf, (Index(0), -inf)
        if response.number > self.confirmed:
            self.confirmed, self._index = response.number, response.index
        if response.lease_index and (asked_at := dict(self._asked).get(response.number)) is not None:
            self._until, self._grant = self.until, (response.lease_index, asked_at + LEASE_SECONDS)

    def receipt(self) -> Receipt | None:
        """Return a receipt if a leader may be waiting for entries that are here, but not on disk yet."""
        state = self._state
        if state.matched <= state.log.persisted_index or not self._asked or self._clock is None:
            return None
        received = state.term, state.matched
        if received == self._reported or self._clock() > self._asked[-1][1] + 2 * HOLD_SECONDS:
            return None
        self._reported = received
        return Receipt(term=state.term, index=state.matched)

    def _holds(self, index: Index) -> bool:
        state = self._state
        return self.term == state.term and (state.role is Role.LEADER or state.matched >= index)
