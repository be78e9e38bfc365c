"""A read at the level `cluster` must see every write that any node had acknowledged when it began (pure)."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from tests.soak.injections import Harm, Injection, Injections, Period
from tests.soak.timeline import Event

UNCONFIRMED = "reads are no longer confirmed by a leader"
CONFIRMED = "reads are confirmed by a leader again"
STARTED = "the node's process is started"
"""The soak adds this event to those of a node's log, since a new process begins as confirmed."""
WORKERS_SECONDS = 2.0
"""Even on a starved machine, workers that are not frozen learn their node's state within this time."""
MIN_CHECKED = 2
"""A round must check so many reads of each form through each node."""


class Form(StrEnum):
    """A form is one way to read."""

    AUTOCOMMIT = "autocommit"
    PREPARED = "prepared"
    JOIN = "join"
    PREPARED_JOIN = "prepared join"
    VIEW = "view"
    CASCADE = "cascade"
    READ_ONLY = "READ ONLY"
    READ_COMMITTED = "READ COMMITTED"


@dataclass(slots=True, kw_only=True)
class Read(Period):
    """A read went through a node.

    Attributes:
        required: Before the read began, each writer had got its OK for this version of its row.
        seen: The read returned these versions.
    """

    node: int
    form: Form
    required: Mapping[int, int]
    seen: Mapping[int, int]

    @property
    def is_stale(self) -> bool:
        """Return whether the read has missed an acknowledged write."""
        return any(self.seen.get(writer, 0) < version for writer, version in self.required.items())


@dataclass(slots=True, kw_only=True)
class Verdict:
    """A verdict sorts the reads of a round.

    Attributes:
        silenced: So many of the checked reads arrived at a frozen or partitioned node.
    """

    checked: list[Read] = field(default_factory=list)
    excused: list[Read] = field(default_factory=list)
    silenced: int = 0

    @property
    def stale(self) -> list[Read]:
        """Return the reads that break the promise."""
        return [read for read in self.checked if read.is_stale]

    def lacking(self, nodes: Iterable[int]) -> list[str]:
        """Name the nodes and forms of which next to nothing was checked."""
        counts = Counter((read.node, read.form) for read in self.checked)
        return [f"{form} through node-{n}" for n in nodes for form in Form if counts[n, form] < MIN_CHECKED]

    def __str__(self) -> str:
        return (
            f"{len(self.checked)} checked ({self.silenced} at a frozen or partitioned node) "
            f"and {len(self.excused)} excused ({sum(read.is_stale for read in self.excused)} of them stale)"
        )


def unconfirmed(events: Iterable[Event]) -> list[Period]:
    """Return the periods for which a node has announced that it serves at the level `node`."""
    periods, current = [], None
    for event in sorted(events, key=lambda event: event.at):
        if current is None and UNCONFIRMED in event.text:
            periods.append(current := Period(began=event.at))
        elif current is not None and (CONFIRMED in event.text or event.text == STARTED):
            current.ended, current = event.at, None
    return periods


def judge(reads: Iterable[Read], events: Mapping[int, Sequence[Event]], faults: Injections) -> Verdict:
    """Sort reads by whether the manual excuses them, given the nodes' events and the faults."""
    alone, ever = {}, Period(began=0)
    for node, own in events.items():
        freezes = faults.on(node, ever, Harm.FROZEN)
        alone[node] = [_prolonged(period, WORKERS_SECONDS, freezes) for period in unconfirmed(own)]
    if (proxy := faults.shape.proxy) is not None:
        # A standalone proxy adopts the state of the member that it asks, and does not log which that is.
        periods = (period for own in events.values() for period in unconfirmed(own))
        alone[proxy] = [
            _prolonged(each, WORKERS_SECONDS, faults.during(ever, Harm.SILENT)) for each in periods
        ]
    verdict = Verdict()
    for read in reads:
        has_fallen_back = any(map(read.overlaps, alone[read.node])) and _may_lack_leader(read, faults)
        if has_fallen_back or _may_meet_old_leader(read, faults):
            verdict.excused.append(read)
        else:
            verdict.checked.append(read)
            silences = faults.on(read.node, read, Harm.SILENT)
            verdict.silenced += any(each.began <= read.began <= each.lifted for each in silences)
    return verdict


def _may_lack_leader(read: Read, faults: Injections) -> bool:
    lately = Period(began=read.began - WORKERS_SECONDS, ended=read.ended)
    return faults.stalled_seconds(lately, read.node) > 0 or any(
        each.deposes or read.node in (*each.nodes, faults.shape.proxy) for each in faults.during(read)
    )


def _may_meet_old_leader(read: Read, faults: Injections) -> bool:
    """Return whether a transaction's read may have run on another node that did not know of its successor."""
    return read.form is Form.READ_COMMITTED and any(
        each.nodes != {read.node} and read.began <= each.lifted + WORKERS_SECONDS
        for each in faults.on_unresponsive_leader(read)
    )


def _prolonged(period: Period, seconds: float, silences: Sequence[Injection]) -> Period:
    """Extend a period until so many seconds have passed outside all silences."""
    now = period.ended
    for silence in silences:
        if silence.lifted > now and silence.began <= now + seconds:
            seconds -= max(0, silence.began - now)
            now = silence.lifted
    return Period(began=period.began, ended=now + seconds)
