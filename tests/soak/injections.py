"""The record of the injected faults says which nodes they have hit, how, and when (pure)."""

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Flag, auto

from tests.soak.shape import Shape

ELECTION = "an election that nobody has injected"
RECONNECT_SECONDS = 10.0
"""Nodes hear each other within this time after a silence, however long a repair takes."""
WORKERS_SECONDS = 2.0
"""Even on a starved machine, workers that are not frozen learn their node's state within this time."""


class Harm(Flag):
    """A harm is what a fault does to the nodes that it hits."""

    ENDED = auto()
    """The processes that hold the clients' connections end."""
    NO_SERVER = auto()
    """MariaDB ends, or must not be used."""
    FROZEN = auto()
    CUT_OFF = auto()
    FULL = auto()
    SLOW_DISK = auto()
    HUNG_DISK = auto()
    NO_WORKER = auto()
    """The proxy workers hang, which on the leader also serve the other nodes' sessions."""
    DEPOSED = auto()
    """The leader transfers leadership in good order."""
    LOG_FILLED = auto()
    """More is written than the members keep of their log. This hits no node."""
    SILENT = FROZEN | CUT_OFF
    NO_LOG = FULL | HUNG_DISK
    NO_VOTE = ENDED | SILENT | NO_LOG


@dataclass(slots=True, kw_only=True)
class Period:
    """A period lasts from one time to another, in seconds since 1970."""

    began: float
    ended: float = math.inf

    @property
    def seconds(self) -> float:
        """Return the period's length."""
        return self.ended - self.began

    def overlaps(self, other: Period) -> bool:
        """Return whether both periods have a moment in common."""
        return self.began <= other.ended and other.began <= self.ended


@dataclass(slots=True, kw_only=True)
class Injection(Period):
    """An injection lasts from the start of a fault until the nodes that it has hit serve again.

    Attributes:
        lifted: The fault itself was over at this time.
        deposes: The fault may cost the leader its place, alone or with the others that were under way.
        leaders: These members have led meanwhile.
    """

    kind: str
    harm: Harm
    nodes: frozenset[int]
    lifted: float = math.inf
    deposes: bool = False
    leaders: set[int] = field(default_factory=set)


@dataclass(slots=True, kw_only=True)
class Stall(Period):
    """In a stall the machine has held these nodes up, or all if there are none."""

    nodes: frozenset[int] = frozenset()


@dataclass(slots=True, kw_only=True)
class LeaderChange(Period):
    """Between two polls that found a leader taking writes, so many terms have begun."""

    terms: int = 1


class Injections:
    """One task adds to the record, and any thread may ask it. A query returns the faults that it finds.

    Attributes:
        leader: This member was the last that was seen to take writes.
        leader_changes: These are the changes of leader, whatever has caused them.
        stalls: These are the stalls. That of a leader counts for all nodes, since they wait for it.
        overloads: In these periods the soak's own clients have been too many. They are no faults.
        last_resorts: This function returns the times of the last resorts.
    """

    def __init__(self, shape: Shape) -> None:
        self.shape = shape
        self.leader = 1
        self.leader_changes: list[LeaderChange] = []
        self.stalls: list[Stall] = []
        self.overloads: list[Period] = []
        self.last_resorts: Callable[[], list[float]] = list
        self.all: list[Injection] = []

    def add(self, kind: str, harm: Harm, *nodes: int, at: float) -> Injection:
        """Record that a fault begins."""
        new = Injection(began=at, kind=kind, harm=harm, nodes=frozenset(nodes), leaders={self.leader})
        self.all.append(new)
        found = self.during(new)
        new.deposes = any(node <= self.shape.voters for node in nodes) and (
            self.leader in nodes or any(each.deposes for each in found) or self._leave_no_majority(found)
        )
        return new

    def note_leader(self, leader: int, at: float) -> None:
        """Record that a member takes writes. A fault that still hits it is now one of the leader."""
        for each in self.during(Period(began=at), ~Harm(0)):
            each.leaders.add(leader)
            each.deposes |= leader in each.nodes and at < each.lifted

    def note_stall(self, node: int, period: Period) -> None:
        """Record that one node has waited for a processor, unless a fault has kept it from running."""
        if not any(period.began < each.lifted for each in self.on(node, period, Harm.FROZEN)):
            nodes = frozenset() if node == self.leader else frozenset({node})
            self.stalls.append(Stall(began=period.began, ended=period.ended, nodes=nodes))

    def during(self, period: Period, harm: Harm = ~Harm.LOG_FILLED) -> list[Injection]:
        """Return the faults of a period that do any of these harms."""
        return [each for each in self.all if each.overlaps(period) and each.harm & harm]

    def on(self, node: int, period: Period, harm: Harm = ~Harm.DEPOSED) -> list[Injection]:
        """Return the faults that have hit a node."""
        return [each for each in self.during(period, harm) if node in each.nodes]

    def on_leader(self, period: Period) -> list[Injection]:
        """Return the faults that may have changed the leader."""
        return [each for each in self.during(period) if each.deposes]

    def on_leader_of_last_resort(self, period: Period) -> list[Injection]:
        """Return the faults that were the first to hit a leader after a last resort."""
        return [
            fault
            for fault in self.on_leader(period)
            for at in self.last_resorts()
            if fault is next((each for each in self.all if each.deposes and each.began > at), None)
        ]

    def upheaval(self, period: Period) -> list[Injection]:
        """Return the faults that leave no majority, or that meet a change of leader by another one."""
        found = [each for each in self.during(period) if min(each.nodes) <= self.shape.voters]
        is_several = len(found) > 1 or self._leave_no_majority(found)
        return found if is_several and self.on_leader(period) else []

    def lacks_majority(self, period: Period) -> bool:
        """Return whether faults have kept a majority of the voters from storing entries at the same time."""
        return any(map(self._leave_no_majority, self._simultaneous(period, Harm.NO_VOTE)))

    def lacks_successor(self, period: Period) -> bool:
        """Return whether faults have taken the MariaDB of every voter at the same time."""
        servers = {number for number in self.shape.servers if number <= self.shape.voters}
        return any(
            servers <= {node for each in together for node in each.nodes}
            for together in self._simultaneous(period, Harm.NO_SERVER | Harm.ENDED)
        )

    def terms_begun(self, period: Period) -> int:
        """Return how often the leader may have changed within a period."""
        return sum(each.terms for each in self.leader_changes if each.overlaps(period))

    def on_unresponsive_leader(self, period: Period) -> list[Injection]:
        """Return the faults by which a leader may not have known of its successor."""
        silences = self._silences(period)
        return silences if self.upheaval(period) else [each for each in silences if each.deposes]

    def cutting_off(self, node: int, period: Period) -> list[Injection]:
        """Return the faults by which a node may not have reached a leader that lived."""
        if node == self.shape.proxy:  # it may be asking any member
            return self._silences(period)
        return [each for each in self._silences(period) if node in each.nodes] or self.on_unresponsive_leader(
            period
        )

    def may_read_old_rows(self, node: int, period: Period) -> bool:
        """Return whether a node's client may have met a member of 0.7.0, which reads on without a leader."""
        released = self.shape.released
        if node != released:
            return any(released in each.nodes for each in self.on_unresponsive_leader(period))
        lately = Period(began=period.began - WORKERS_SECONDS, ended=period.ended)
        return bool(self.on_leader(lately) or self.on(node, lately) or self.stalled_seconds(lately, node))

    def on_released_leader(self, period: Period) -> list[Injection]:
        """Return the faults that may have changed the leader from or to the member of the last release."""
        return [each for each in self.on_leader(period) if self.shape.released in each.leaders]

    def on_data_of(self, node: int, period: Period) -> list[Injection]:
        """Return the faults that may have left a member's data behind or in doubt."""
        return self.on(node, period) or [each for each in self.upheaval(period) if node in each.leaders]

    def stalled_seconds(self, period: Period, node: int | None = None) -> float:
        """Return how long the machine held a node's clients up within a period, or by default any node's.

        A stall that meets an overload does not count, or the overload would excuse what it has caused.
        """
        is_any = node in (None, self.shape.proxy)  # a standalone proxy may be asking any member
        stalls = (each for each in self.stalls if is_any or not each.nodes or node in each.nodes)
        stalls = (each for each in stalls if not any(map(each.overlaps, self.overloads)))
        seconds, reached = 0.0, period.began
        for began, ended in sorted((each.began, each.ended) for each in stalls if each.overlaps(period)):
            seconds += max(0, min(ended, period.ended) - max(began, reached))
            reached = max(reached, ended)
        return seconds

    def _simultaneous(self, period: Period, harm: Harm) -> list[list[Injection]]:
        """Return for each such fault of a period those that were under way when it began."""
        found = self.during(period, harm)
        return [[each for each in found if each.began <= last.began <= each.ended] for last in found]

    def _silences(self, period: Period) -> list[Injection]:
        return [
            each
            for each in self.during(period, Harm.SILENT)
            if period.began < each.lifted + RECONNECT_SECONDS
        ]

    def _leave_no_majority(self, found: list[Injection]) -> bool:
        voters = {node for each in found for node in each.nodes if node <= self.shape.voters}
        return 2 * len(voters) > self.shape.voters
