"""A history summarizes a log, so that two members can tell whether their logs belong together.

Raft assumes that no member forgets its term, its vote or its entries. If a majority is put back to old copies
of its disks, it commits other entries at the same indexes, possibly in the same terms. Each leader therefore
begins its term with a random token, and a history lists these beginnings, also for purged entries.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from operator import attrgetter

import msgspec

from wolfscale.raft.errors import BadMessage
from wolfscale.raft.log import LogReader
from wolfscale.raft.types import Entry, Index, LogBase, Term

TOKEN_BYTES = 8
TAKEOVER_TOKEN = b"takeover"
"""This token begins the term in which survivors were made a cluster by force; no leader has that term."""
MAX_TERMS = 1024
"""A history lists only this many of the newest terms, so that it fits into one frame of a Raft stream."""


class TermStart(msgspec.Struct, frozen=True, kw_only=True, array_like=True):
    """A term start describes the first entry of a term in a log."""

    term: Term
    index: Index
    token: bytes | None
    """The token is None if that entry is unknown; `index` is then that of a later entry of the term."""

    @classmethod
    def of(cls, entry: Entry) -> TermStart:
        """Return the description of a term's first entry."""
        return cls(term=entry.term, index=entry.index, token=entry.data[:TOKEN_BYTES])


class History(msgspec.Struct, frozen=True, kw_only=True):
    """A history says where a log's terms begin, and how far the log is known to be committed."""

    starts: tuple[TermStart, ...] = ()
    commit_index: Index = Index(0)
    commit_term: Term = Term(0)
    """The leaders of this and all later terms have the entries up to `commit_index` (thesis 3.6)."""

    @property
    def last_term(self) -> Term:
        """Return the term of the log's last entry, or 0 if the log has never had an entry."""
        return self.starts[-1].term if self.starts else Term(0)

    @property
    def takeover_term(self) -> Term:
        """Return the term of the latest takeover, or 0 if none is listed."""
        return max((start.term for start in self.starts if start.token == TAKEOVER_TOKEN), default=Term(0))

    def starts_until(self, index: int) -> tuple[TermStart, ...]:
        """Return the term starts at or before `index`."""
        return self.starts[: bisect_right(self.starts, index, key=attrgetter("index"))]

    def term_at(self, index: int) -> Term | None:
        """Return the term at `index` in the log of the last term's leader, or None if it is not listed."""
        count = bisect_right(self.starts, index, key=attrgetter("index"))
        return self.starts[count - 1].term if count else None


def find_conflict(ours: History, theirs: History) -> str | None:
    """Return why Raft cannot have produced both histories, at whatever times, or None if it can have."""
    known = {start.term: start for start in ours.starts if start.token is not None}
    for start in theirs.starts:
        if start.token is not None and known.get(start.term, start) != start:
            return f"term {start.term} was begun twice"
    shared = min(ours.commit_index, theirs.commit_index)
    for one, other in ((ours, theirs), (theirs, ours)):
        if other.last_term >= one.commit_term:
            shared = max(shared, one.commit_index)
    here, there = ours.term_at(shared), theirs.term_at(shared)
    if here is not None and there is not None and here != there:
        return f"the committed entry {shared} is of term {here} here and of term {there} there"
    return None


def starts_before(base: LogBase, histories: Iterable[History]) -> tuple[TermStart, ...]:
    """Return the term starts up to a log's base, from the fullest history that has the base's entry."""
    if not base.index:
        return ()
    found = [one.starts_until(base.index) for one in histories if one.term_at(base.index) == base.term]
    return max(found, key=len, default=(TermStart(term=base.term, index=base.index, token=None),))


def read_history(log: LogReader, stored: History, term: Term) -> History:
    """Return the history of a starting member's log.

    Args:
        log: the member's log.
        stored: the history that the member stored last, which may be older or newer than the log.
        term: the member's durable term.
    """
    base, last = log.base, log.last_index
    known = {(start.term, start.index): start for start in stored.starts}
    newest_first: list[TermStart] = []
    while (its_term := log.term(last)) > base.term:
        first = Index(bisect_left(range(last), its_term, base.index, key=lambda at: log.term(Index(at))))
        newest_first.append(known.get((its_term, first)) or TermStart.of(log.entries(first, first, 1)[0]))
        last = Index(first - 1)
    starts = (*starts_before(base, [stored]), *reversed(newest_first))[-MAX_TERMS:]
    committed = min(stored.commit_index, log.last_index)
    # A member that has lost the term of a commit may still have that entry overwritten by an earlier leader.
    if (
        committed < base.index
        or stored.commit_term > term
        or stored.term_at(committed) != log.term(committed)
    ):
        committed = base.index
    return History(starts=starts, commit_index=committed, commit_term=term)


def encode_history(history: History) -> bytes:
    """Encode a history for a peer or for the disk."""
    return msgspec.msgpack.encode(history)


def decode_history(data: bytes) -> History:
    """Decode a history.

    Raises:
        BadMessage: the bytes are malformed.
    """
    try:
        return msgspec.msgpack.decode(data, type=History)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise BadMessage(f"its history is malformed: {error}") from error
