"""A program is one session that sets and reads its state, with faults between its statements."""

import random
import re
from dataclasses import dataclass
from enum import Enum

from tests.support.differential.session_state import statements
from tests.support.differential.session_state.statements import State, Statement


class Fault(Enum):
    """One of these falls between two statements."""

    NONE = "none"
    RELEASE = "release"
    """The idle session gives its connections back, if it can."""
    SWITCHOVER = "switchover"
    KILL = "kill"


Faults = tuple[Fault, ...]
Step = tuple[Statement, ...]
"""No fault falls between the statements of a step."""

_OFTEN = (State.VARIABLE, State.LAST_INSERT_ID, State.SETTING)
_TRANSACTIONS = (("BEGIN", "COMMIT"), ("BEGIN", "ROLLBACK"), ("SET autocommit = 0", "SET autocommit = 1"))
_NEEDS_ONE_SERVER = re.compile(
    r"TRIGGER.*(SET ROLE|SET \w+ =|TEMPORARY|ROW_COUNT|FOUND_ROWS)|@@warning_count"
)


@dataclass(frozen=True, kw_only=True)
class Program:
    """A program has one part more than it has faults.

    Attributes:
        place: 0 for the node that leads when the program begins, 1 and 2 for its followers.
        modern: whether the client has session tracking and no EOF packets.
        binary: whether the statements are prepared and executed.
        is_ordinary: whether the session does only what any ORM does.
    """

    seed: int
    faults: Faults
    parts: tuple[tuple[Step, ...], ...]
    place: int
    modern: bool
    binary: bool
    is_ordinary: bool

    @property
    def name(self) -> str:
        """Return the faults and the seed, such as "release+kill:7"."""
        return f"{name_of(self.faults)}:{self.seed}"

    @property
    def reads_on_leader(self) -> bool:
        """Return whether the program needs the consistency level `leader`, by docs/differences.md."""
        return any(
            _NEEDS_ONE_SERVER.search(sql) for statement in self.statements for sql in statement.definitions
        )

    @property
    def statements(self) -> list[Statement]:
        """Return all statements in their order."""
        return [statement for part in self.parts for step in part for statement in step]


def name_of(faults: Faults) -> str:
    """Return the name of some faults, such as "release+kill"."""
    return "+".join(fault.value for fault in faults)


def generate(seed: int, faults: Faults) -> Program:
    """Return the program of a seed. A kill can only be the last fault."""
    chance = random.Random(seed)
    is_ordinary = chance.random() < 0.15
    steps, cut = _ordinary_steps(chance) if is_ordinary else _stateful_steps(chance)
    if chance.random() < 0.25:
        cut = chance.randrange(1, len(steps))
    cuts = sorted([cut, *(chance.randrange(1, len(steps)) for _ in faults[1:])])
    parts = [steps[start:end] for start, end in zip([0, *cuts], [*cuts, len(steps)], strict=True)]
    if chance.random() < 0.3:
        _add_transaction(chance, parts)
    # A switchover goes to the first follower.
    killed = int(Fault.SWITCHOVER in faults) if Fault.KILL in faults else None
    return Program(
        seed=seed,
        faults=faults,
        parts=tuple(map(tuple, parts)),
        place=chance.choice([place for place in range(3) if place != killed]),
        modern=chance.random() < 0.5,
        binary=chance.random() < 0.2,
        is_ordinary=is_ordinary,
    )


def _ordinary_steps(chance: random.Random) -> tuple[list[Step], int]:
    drawn = chance.choices(statements.ORM_STEPS, k=8)
    return [tuple(Statement(sql=sql) for sql in step.split(" | ")) for step in drawn], 4


def _stateful_steps(chance: random.Random) -> tuple[list[Step], int]:
    """Return steps that set one or two kinds of state and then read them, and where the reading begins."""
    states = chance.choices((*State, *_OFTEN), k=chance.choice((1, 1, 2)))

    def setter(state: State) -> Statement:
        return chance.choice(chance.choice(statements.SETTERS[state]))

    def reader(state: State) -> Statement:
        return chance.choice(chance.choice(statements.READERS[state]))

    def some_others() -> list[Statement]:
        state = chance.choice(states)
        others = (setter(state), setter(state), reader(state), chance.choice(statements.BYSTANDERS))
        return chance.choices(others, k=chance.choice((0, 0, 1, 2)))

    # FOUND_ROWS() has no defined value before a session's first query.
    setting = [statements.BYSTANDERS[0]] * (State.FOUND_ROWS in states)
    setting += [*map(setter, states), *some_others()]
    reading = chance.choices(statements.BYSTANDERS, k=int(chance.random() < 0.25))
    reading += [*map(reader, reversed(states)), *some_others(), reader(chance.choice(states))]
    if State.FOUND_ROWS in states:
        setting, reading = ([*filter(_defines_found_rows, part)] for part in (setting, reading))
    return [(statement,) for statement in setting + reading], len(setting)


def _defines_found_rows(statement: Statement) -> bool:
    """Return whether FOUND_ROWS() is right after a statement, by docs/differences.md."""
    return not statement.sql.startswith("CALL") or "rows" in statement.sql or statement.mentions("FOUND_ROWS")


def _add_transaction(chance: random.Random, parts: list[list[Step]]) -> None:
    begin, end = ((Statement(sql=sql),) for sql in chance.choice(_TRANSACTIONS))
    first, last = chance.choice((0, 0, 0, 1)), chance.choice((0, 1, 1, len(parts) - 1))
    first, last = sorted((first, last))
    start = chance.randint(0, len(parts[first]))
    parts[first].insert(start, begin)
    parts[last].insert(chance.randint(start + 1 if first == last else 0, len(parts[last])), end)
    for index in range(first, last):
        kept = start if index == first else 0
        parts[index][kept:] = [
            step for step in parts[index][kept:] if not step[0].mentions(statements.LEAVES_GAP)
        ]
