"""A program is a list of steps of several sessions, which run one after the other."""

from dataclasses import dataclass
from enum import Enum

HOLD, RELEASE = "-- the follower applies only what is waited for", "-- the follower applies all again"
"""These stand among a step's statements, and concern the node of its session unless that leads."""


class Loss(Enum):
    """A program loses its leader in one of these ways."""

    NONE = "none"
    SWITCHOVER = "switchover"
    KILL = "kill"


@dataclass(frozen=True, kw_only=True)
class Session:
    """A session is one client of a program.

    Attributes:
        place: 0 for the node that leads when the program begins, 1 and 2 for its followers.
        modern: whether the client has session tracking and no EOF packets.
    """

    place: int
    modern: bool


@dataclass(frozen=True, kw_only=True, eq=False)
class Step:
    """A step has statements of one session, between which no other session acts.

    Attributes:
        statements: the SQL, or the name of a command such as COM_PING. `$` stands for a number that is new
            in each run, and so makes a digest that no proxy knows, or the name of a lock.
        binary: whether the statements are prepared and executed.
        needed: whether the program would meet a documented difference without this step.
    """

    session: int
    statements: tuple[str, ...]
    binary: bool = False
    needed: bool = False


@dataclass(frozen=True, kw_only=True)
class Program:
    """A program has the steps before the loss of the leader, and those after it.

    Attributes:
        name: the loss and the seed from which it was generated, such as "kill:7".
        before: the steps of transactions that end before the loss.
        opening: the steps of transactions that are open at the loss.
        is_calm: whether its transactions are made to be split, and each query waits until it can be local
            and defer its locks.
    """

    name: str
    loss: Loss
    sessions: tuple[Session, ...]
    before: tuple[Step, ...]
    opening: tuple[Step, ...] = ()
    after: tuple[Step, ...] = ()
    is_calm: bool = False

    @property
    def steps(self) -> tuple[Step, ...]:
        """Return all steps in their order."""
        return self.before + self.opening + self.after
