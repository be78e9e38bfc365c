"""A crash point is a moment in a migration and a fault; a selection says which of them a run tries."""

import enum
import itertools
import os
import random
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from tests.faults.crash_oracle import Migration, generated_migrations, written_migrations
from tests.faults.crash_tracer import Call

TABLES_OF_ALL = 20
"""A run of all points generates so many tables; any other run generates one for each point."""


class Place(enum.StrEnum):
    """The place names the servers that are stopped at the point. The fault then hits all members."""

    ALONE = "alone"
    LEADER = "leader"
    FOLLOWERS = "followers"


class Fault(enum.StrEnum):
    """A fault ends MariaDB, the node with it, or the whole machine with all that is not synced."""

    SERVER = "kill of the server"
    NODE = "kill of the node"
    POWER = "power cut"


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """A step is one statement of a migration, counted from 0."""

    migration: Migration
    index: int

    @property
    def sql(self) -> str:
        """Return the statement."""
        return self.migration.statements[self.index]

    def __str__(self) -> str:
        number = "" if self.migration.is_generated else f" {self.index}"
        return f"{self.migration.name}{number}: {self.sql}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Point:
    """A point lies just before a call of a statement, or without one just after the statement's OK."""

    step: Step
    call: Call | None
    fault: Fault

    @property
    def moment(self) -> str:
        """Return the fault and its moment in words."""
        return f"{self.fault} {f'before {self.call}' if self.call else 'after the OK'}"

    def __str__(self) -> str:
        return f"{self.moment}, in {self.step}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """A selection draws points evenly from the statements, and within each from the kinds of calls.

    Attributes:
        count: So many points are tried, or all if it is None.
        statements: This pattern must be found in the text of a `Step`.
        moments: This pattern must be found in a point's `moment`.
        tables: The statements are the changes of this seed's generated tables, unless it is None.
    """

    count: int | None
    statements: str = ""
    moments: str = ""
    tables: int | None = None

    @classmethod
    def from_environment(cls, count: int, tables: int | None = None) -> Selection:
        """Return what the variables select; `count` applies if they name no number."""
        wanted = os.environ.get("WOLFSCALE_CRASH_POINTS") or count
        return cls(
            count=None if wanted == "all" else int(wanted),
            statements=os.environ.get("WOLFSCALE_CRASH_STATEMENTS", ""),
            moments=os.environ.get("WOLFSCALE_CRASH_MOMENTS", ""),
            tables=tables,
        )

    def steps(self, chance: random.Random) -> list[Step]:
        """Return the selected statements in a random order. This call blocks."""
        if self.tables is not None:
            migrations = generated_migrations(self.tables, self.count or TABLES_OF_ALL, self.statements)
            return [Step(migration=each, index=len(each.statements) - 1) for each in migrations]
        steps = [
            Step(migration=each, index=n)
            for each in written_migrations()
            for n in range(len(each.statements))
        ]
        steps = [step for step in steps if re.search(self.statements, str(step))]
        chance.shuffle(steps)
        # Only a trace shows which statements have a wanted moment.
        return steps if self.moments else steps[: self.count]

    def points(self, calls: Mapping[Step, Sequence[Call]], chance: random.Random) -> list[Point]:
        """Return the selected points of statements that make these calls."""
        seed = chance.getrandbits(64)
        by_step = [self._points_of(step, made, seed) for step, made in calls.items()]
        return list(itertools.islice(_in_turns(by_step), self.count))

    def _points_of(self, step: Step, calls: Sequence[Call], seed: int) -> list[Point]:
        def rank(what: object) -> float:
            """Order at random, but so that a stray call of a background thread moves no other point."""
            return random.Random(f"{seed} {step} {what}").random()

        points = [Point(step=step, call=None, fault=fault) for fault in Fault]
        for call, fault in itertools.product(set(calls), (Fault.SERVER, Fault.POWER)):
            points.append(Point(step=step, call=call, fault=fault))
        kinds: dict[str | None, list[Point]] = {}
        for point in sorted(points, key=rank):
            if re.search(self.moments, point.moment):
                kinds.setdefault(point.call and point.call.name, []).append(point)
        return list(_in_turns([kinds[kind] for kind in sorted(kinds, key=rank)]))


def _in_turns(lists: Sequence[Sequence[Point]]) -> Iterator[Point]:
    return (point for turn in itertools.zip_longest(*lists) for point in turn if point is not None)
