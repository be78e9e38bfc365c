"""A read at the level `cluster` must see every write that any node had acknowledged when it began (pure)."""

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from tests.soak.timeline import Event

UNCONFIRMED = "reads are no longer confirmed by a leader"
CONFIRMED = "reads are confirmed by a leader again"
ELECTED = "leader elected"
STARTED = "the node's process is started"
"""The soak adds this event to those of a node's log, since a new process begins as confirmed."""
WORKERS_SECONDS = 2.0
"""Even on a starved machine, workers that are not frozen learn their node's state within this time."""
DEPOSED_SECONDS = 10.0
"""A leader that is neither frozen nor cut off has stopped serving this long after an election."""
MIN_CHECKED = 2
"""A round must check so many reads of each form through each node."""


class Form(StrEnum):
    """A form is one way to read."""

    AUTOCOMMIT = "autocommit"
    PREPARED = "prepared"
    VIEW = "view"
    CASCADE = "cascade"
    READ_ONLY = "READ ONLY"
    READ_COMMITTED = "READ COMMITTED"


@dataclass(slots=True, kw_only=True)
class Period:
    """A period lasts from one time to another, in seconds since 1970."""

    began: float
    ended: float = math.inf

    def overlaps(self, other: "Period") -> bool:
        """Return whether both periods have a moment in common."""
        return self.began <= other.ended and other.began <= self.ended


@dataclass(slots=True, kw_only=True)
class Silence(Period):
    """A freeze or a partition has hit this node, and a partition perhaps others too."""

    node: int
    is_freeze: bool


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
        """Name the nodes and forms of which next to nothing was checked.

        READ COMMITTED is not demanded, since each election excuses it on all nodes.
        """
        counts = Counter((read.node, read.form) for read in self.checked)
        forms = [form for form in Form if form is not Form.READ_COMMITTED]
        return [f"{form} through node-{n}" for n in nodes for form in forms if counts[n, form] < MIN_CHECKED]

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


def judge(
    reads: Iterable[Read],
    events: Mapping[int, Sequence[Event]],
    silences: Sequence[Silence],
    proxy: int | None = None,
) -> Verdict:
    """Sort reads by whether the manual excuses them, given the nodes' events and the ordered faults."""
    alone = {}
    for node, own in events.items():
        freezes = [silence for silence in silences if silence.is_freeze and silence.node == node]
        alone[node] = [_prolonged(period, WORKERS_SECONDS, freezes) for period in unconfirmed(own)]
    if proxy is not None:
        # A standalone proxy adopts the state of the member that it asks, and does not log which that is.
        periods = (period for own in events.values() for period in unconfirmed(own))
        alone[proxy] = [_prolonged(period, WORKERS_SECONDS, silences) for period in periods]
    deposed = [
        _prolonged(Period(began=event.at, ended=event.at), DEPOSED_SECONDS, silences)
        for own in events.values()
        for event in own
        if ELECTED in event.text
    ]
    verdict = Verdict()
    for read in reads:
        excuses = alone[read.node] + (deposed if read.form is Form.READ_COMMITTED else [])
        if any(map(read.overlaps, excuses)):
            verdict.excused.append(read)
        else:
            verdict.checked.append(read)
            verdict.silenced += any(
                s.node == read.node and s.began <= read.began <= s.ended for s in silences
            )
    return verdict


def _prolonged(period: Period, seconds: float, silences: Sequence[Silence]) -> Period:
    """Extend a period until so many seconds have passed outside all silences."""
    now = period.ended
    for silence in silences:
        if silence.ended > now and silence.began <= now + seconds:
            seconds -= max(0, silence.began - now)
            now = silence.ended
    return Period(began=period.began, ended=now + seconds)
