"""A program is a list of steps of several sessions, which run one after the other."""

from dataclasses import dataclass
from enum import Enum

HOLD, RELEASE = "-- the follower applies only what is waited for", "-- the follower applies all again"
"""These stand among a step's statements, and concern the node of its session unless that leads."""
KILL, KILL_QUERY, LOSE = "KILL", "KILL QUERY", "-- the leader is lost"
"""These stand among the statements of a step with a `moment`, and concern the read that is stopped."""


class Loss(Enum):
    """A program loses its leader in one of these ways."""

    NONE = "none"
    SWITCHOVER = "switchover"
    KILL = "kill"


class Way(Enum):
    """A stopped read takes its steps in one of these ways. The task takes over wherever the relay must."""

    RELAY = "relay"
    TASK = "task"
    BOTH = "both"
    """The relay leaves the read to the task at its first wait for the replica."""


class Moment(Enum):
    """A read stops at these moments."""

    LOCAL = "after commands on the replica"
    LEADER = "after commands on the leader"
    WAIT = "in a wait for the replica"
    OTHER = "after another step"
    NEXT = "at the next stop"
    """An event may ask for this one, which stands for all."""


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
        way: how the first statement takes its steps, if it is a read that stops at each.
        moment: the stop of the next such read at which this step runs, once those before it have run.
    """

    session: int
    statements: tuple[str, ...]
    binary: bool = False
    needed: bool = False
    way: Way | None = None
    moment: Moment | None = None


@dataclass(frozen=True, kw_only=True)
class Program:
    """A program has the steps before the loss of the leader, and those after it.

    Attributes:
        name: the loss and the seed from which it was generated, such as "kill:7".
        before: the steps of transactions that end before the loss.
        opening: the steps of transactions that are open at the loss.
        is_calm: whether its transactions are made to be split, and each query waits until it can be local
            and defer its locks.
        is_replayable: whether all its transactions must outlive the loss.
    """

    name: str
    loss: Loss
    sessions: tuple[Session, ...]
    before: tuple[Step, ...]
    opening: tuple[Step, ...] = ()
    after: tuple[Step, ...] = ()
    is_calm: bool = False
    is_replayable: bool = False

    @property
    def steps(self) -> tuple[Step, ...]:
        """Return all steps in their order."""
        return self.before + self.opening + self.after
