"""The members record what they see of each term's leader, and derive the changes of leader from that.

A record holds only what a member has observed, so records of the same term can be merged in any order. A
cause that no member has observed is reported as not known.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

import msgspec

from wolfscale.raft.history import TAKEOVER_TOKEN, History

MAX_RECORDS: Final = 200


class Kind(StrEnum):
    """The cause of a change of leader is of one of these kinds."""

    BOOTSTRAP = "bootstrap"
    TAKEOVER = "takeover"
    TRANSFER = "transfer"
    DISCONNECTION = "disconnection"
    TIMEOUT = "timeout"
    NO_MAJORITY = "no_majority"
    RESTART = "restart"
    UNKNOWN = "unknown"


_WORDS: Final[dict[str, str]] = {
    Kind.BOOTSTRAP: "the cluster was bootstrapped",
    Kind.TAKEOVER: "the survivors began a new cluster with `wolfscale take-over`",
    Kind.TRANSFER: "{} transferred leadership",
    Kind.DISCONNECTION: "the connection to {} was lost",
    Kind.TIMEOUT: "{} was not heard for an election timeout",
    Kind.NO_MAJORITY: "{} stepped down, since it heard no majority",
    Kind.RESTART: "{} was restarted",
}


class Ending(msgspec.Struct, frozen=True, kw_only=True):
    """An ending says how the leadership of a term ended.

    Attributes:
        term: the term that ended.
        kind: a value of `Kind`, or one that a newer release has added.
        reason: why the leader transferred leadership, in words; empty if that is not known.
    """

    term: int
    kind: str
    reason: str = ""


class LeaderRecord(msgspec.Struct, frozen=True, kw_only=True):
    """A record describes the leadership of one term.

    Attributes:
        term: the term.
        leader: the leader's name.
        time: when a member first knew of this leader, in seconds since 1970.
        is_exact: whether that member was the leader itself, so that `time` is the time of the election.
        after: why a member that elected this leader had given up an earlier one.
        ending: why this leader stopped leading, by its own account.
    """

    term: int
    leader: str
    time: float
    is_exact: bool = False
    after: Ending | None = None
    ending: Ending | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaderChange:
    """A member has become leader; `wolfscale.api.leader_changes` describes the fields."""

    term: int
    time: float
    time_is_exact: bool
    leader: str
    previous: str | None
    kind: str
    cause: str


def merge(records: Iterable[LeaderRecord]) -> tuple[LeaderRecord, ...]:
    """Return one record for each of the newest terms, oldest first, with the best that any record says."""
    by_term: dict[int, list[LeaderRecord]] = {}
    for record in records:
        by_term.setdefault(record.term, []).append(record)
    return tuple(_best(by_term[term]) for term in sorted(by_term)[-MAX_RECORDS:])


def _best(records: Sequence[LeaderRecord]) -> LeaderRecord:
    ordered = sorted(records, key=lambda record: (not record.is_exact, record.time))
    # Of the voters, the one that followed the latest leader knows best.
    afters = [record.after for record in ordered if record.after is not None]
    return msgspec.structs.replace(
        ordered[0],
        after=max(afters, key=lambda after: after.term, default=None),
        ending=next((record.ending for record in ordered if record.ending is not None), None),
    )


def leader_changes(records: Sequence[LeaderRecord], history: History) -> Iterator[LeaderChange]:
    """Yield a change for each of the merged records; the log's history shows which leaders they lack."""
    for earlier, record in zip((None, *records), records, strict=False):
        previous = earlier if earlier and _is_adjacent(earlier.term, record.term, history) else None
        ending = _first_of_cluster(record.term, history)
        if ending is None and previous is not None:
            endings = (previous.ending, record.after)
            ending = next((one for one in endings if one and one.term == previous.term), None)
        kind, cause = Kind.UNKNOWN.value, "not known"
        if ending is not None and ending.kind in _WORDS:
            kind, words = ending.kind, _WORDS[ending.kind].format(previous.leader if previous else "")
            cause = f"{words}: {ending.reason}" if ending.reason else words
        yield LeaderChange(
            term=record.term,
            time=record.time,
            time_is_exact=record.is_exact,
            leader=record.leader,
            previous=previous.leader if previous else None,
            kind=kind,
            cause=cause,
        )


def _is_adjacent(earlier: int, later: int, history: History) -> bool:
    """Return whether no leader between these two terms has left an entry in the log."""
    terms = [start.term for start in history.starts]
    is_covered = bool(terms) and terms[0] <= earlier and later <= terms[-1]
    return later == earlier + 1 or (is_covered and not any(earlier < term < later for term in terms))


def _first_of_cluster(term: int, history: History) -> Ending | None:
    """Return the cause of a term that is the first after a bootstrap or a takeover, and otherwise None."""
    for before, start in zip((None, *history.starts), history.starts, strict=False):
        if start.term == term and start.index == 1:
            return Ending(term=0, kind=Kind.BOOTSTRAP)
        if start.term == term and before is not None and before.token == TAKEOVER_TOKEN:
            return Ending(term=before.term, kind=Kind.TAKEOVER)
    return None
