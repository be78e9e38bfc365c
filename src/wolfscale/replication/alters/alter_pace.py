"""A follower compares its progress in an ALTER with the progress that the leader has reported (pure).

MariaDB's percentage does not rise evenly, and leaves out the indexes of a copy. But it takes the same course
on every server, so it shows which moment of the leader's run the follower has reached.
"""

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import pairwise

from wolfscale.replication.log.heavy_groups import HeavyGroup
from wolfscale.replication.members.notice import MemberFacts, SchemaChange

MAX_RUNS = 20
STEP_PERCENT = 0.5
"""A run has one point for each rise by this much."""
MIN_SECONDS = 2.0
"""The follower's speed is measured over at least this time."""
SLACK_SECONDS = 5.0
"""The leader's last report of a statement is at most this far from its logged run time."""


@dataclass(slots=True, kw_only=True)
class _Run:
    """A run is one statement on the leader.

    Attributes:
        after: the newest committed GTID sequence number when it was first reported.
        last: its newest report.
        points: its percentages, each with the seconds after which it was reached.
    """

    after: int
    last: SchemaChange
    points: list[tuple[float, float]] = field(default_factory=list)

    def seconds_at(self, percent: float) -> float | None:
        for (low, earlier), (high, later) in pairwise(self.points):
            if low <= percent <= high:
                return earlier + (later - earlier) * (percent - low) / (high - low)
        return None


class AlterPace:
    """This object keeps the leader's newest runs, and the follower's first and last point in one of them."""

    def __init__(self) -> None:
        self._runs: deque[_Run] = deque(maxlen=MAX_RUNS)  # the newest first
        self._sequence = 0
        self._first = (0.0, 0.0)
        self._reached = 0.0

    def note_leader(self, notice: MemberFacts) -> None:
        """Note the schema changes in the primary's notice."""
        # Of several statements for one table, the others wait for the oldest.
        for change in {each.tables: each for each in reversed(notice.schema_changes or ())}.values():
            run = next((run for run in self._runs if run.last.tables == change.tables), None)
            if run is None or change.seconds < run.last.seconds:
                self._runs.appendleft(run := _Run(after=notice.committed_sequence, last=change))
            run.last = change
            if change.percent and (not run.points or change.percent >= run.points[-1][0] + STEP_PERCENT):
                run.points.append((change.percent, change.seconds))

    def progress(self, group: HeavyGroup, own: Iterable[SchemaChange]) -> tuple[float, float] | None:
        """Return the share of a group's DDL that is done here, and its rise a second; None without news."""
        for change in own:
            if (reached := self._leader_seconds(group, change)) is None:
                continue
            if group.sequence != self._sequence or reached < self._reached:
                self._sequence, self._first = group.sequence, (change.seconds, reached)
            has_risen, self._reached = reached > self._reached, reached
            seconds, gained = change.seconds - self._first[0], reached - self._first[1]
            if has_risen and seconds >= MIN_SECONDS:
                return reached / group.seconds, gained / group.seconds / seconds
        return None

    def _leader_seconds(self, group: HeavyGroup, change: SchemaChange) -> float | None:
        for run in self._runs:
            if run.last.tables == change.tables and run.after < group.sequence:
                is_same = abs(run.last.seconds - group.seconds) <= SLACK_SECONDS
                return run.seconds_at(change.percent) if is_same and change.percent else None
        return None
