"""Raft members exchange these messages; the link identifies the sender, so no message names it.

Every message carries a term. In `RequestPreVote`, and in a `PreVoteResponse` that grants one, it is the term
in which the requester *would* campaign. Everywhere else it is the sender's current term.
"""

import msgspec

from wolfscale.raft.types import Entry, Index, LogBase, Term


class RequestPreVote(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A member asks whether it would get a vote in `term`; no term or vote changes (thesis 9.6)."""

    term: Term
    last_index: Index
    last_term: Term


class PreVoteResponse(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A pre-vote response carries the requested term if granted, and the responder's term if refused."""

    term: Term
    granted: bool


class RequestVote(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A candidate requests a vote in `term` (thesis 3.4)."""

    term: Term
    last_index: Index
    last_term: Term
    transfer: bool
    """The leader asked for this election, so voters must not ignore the request (thesis 4.2.3)."""


class VoteResponse(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A member responds to `RequestVote`; it sends a granted vote only once the vote is on disk."""

    term: Term
    granted: bool
    quiet_ms: int = 0
    """The sender has neither led nor heard a leader for at least this long, and so has confirmed no lease.

    Release 0.7.0 can decode only 0.
    """


class Append(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The leader sends the entries after `prev_index`, if any, and its commit index (thesis 3.5)."""

    term: Term
    prev_index: Index
    prev_term: Term
    commit_index: Index
    entries: tuple[Entry, ...]


class AppendResponse(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A follower accepts or refuses an `Append` or `InstallBase` with this response."""

    term: Term
    accepted: bool
    index: Index
    """On acceptance, the follower's log is durable and matches the leader's up to this index.

    On refusal, the field repeats the `prev_index` of the refused Append.
    """
    hint_index: Index
    """On refusal, this is the highest index at which the two logs can match."""
    hint_term: Term
    """On refusal, this is the follower's term at `hint_index`."""


class InstallBase(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The leader has compacted entries that a follower lacks, so the follower restarts its log at `base`."""

    term: Term
    base: LogBase


class Heartbeat(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The leader asserts its term; a response confirms that it still led when the `round` began."""

    term: Term
    commit_index: Index
    """The commit index in a heartbeat never exceeds the last index that the receiver has acknowledged."""
    round: int
    """The leader numbers its rounds of read confirmation (thesis 6.4); 0 precedes the first round."""


class HeartbeatResponse(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A follower responds to a `Heartbeat` and echoes its round."""

    term: Term
    round: int


class TimeoutNow(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The leader transfers leadership by asking the receiver to start an election at once (thesis 3.10)."""

    term: Term


class ReadRequest(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A member asks the leader for a read index (thesis 6.4), and perhaps for a read lease."""

    term: Term
    number: int
    wants_lease: bool


class ReadResponse(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The leader responds to a `ReadRequest` once a majority has confirmed its term."""

    term: Term
    number: int
    index: Index
    """This was the commit index when the request arrived."""
    lease_index: Index
    """The lease is valid once the member's log matches up to this index; 0 grants none."""


class Receipt(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The holder of a lease reports that its log matches up to `index`, which is not on its disk yet."""

    term: Term
    index: Index


LEASE_MESSAGES = (ReadRequest, ReadResponse, Receipt)

Message = (
    RequestPreVote
    | PreVoteResponse
    | RequestVote
    | VoteResponse
    | Append
    | AppendResponse
    | InstallBase
    | Heartbeat
    | HeartbeatResponse
    | TimeoutNow
    | ReadRequest
    | ReadResponse
    | Receipt
)
