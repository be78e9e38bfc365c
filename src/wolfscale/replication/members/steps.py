"""Decides what a node's MariaDB should do next. Pure: state in, one step out, no clock and no socket.

The design's rule is "one way in, one way out": a server always boots as a replica at a position that is
exactly InnoDB's, becomes primary only when its node leads and it has applied everything before the
leader's own first entry, and leaves that role by being drained (planned) or killed and recovered. Whether
another member should lead is decided beside these steps, in `succession`.
"""

from dataclasses import dataclass
from enum import Enum


class DatabaseState(Enum):
    """What the MariaDB beside the node is doing."""

    STOPPED = "stopped"
    RECOVERING = "recovering"
    CLONE_NEEDED = "clone needed"
    CLONING = "cloning"
    REPLICA = "replica"
    PROMOTING = "promoting"
    PRIMARY = "primary"
    DEMOTING = "demoting"
    FAILED = "failed"
    NONE = "none"
    """A witness has no MariaDB."""


class Step(Enum):
    """What the lifecycle does next."""

    WAIT = "wait"
    """Nothing to do until something changes."""
    RECOVER = "recover"
    """Make sure that no server runs, recover its data, boot it as a replica."""
    CLONE = "clone"
    """Replace the data by a peer's."""
    PROMOTE = "promote"
    """Make the replica the primary of the current term."""
    FENCE = "fence"
    """Kill a primary whose term is over; recovery follows."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Situation:
    """All that the decision depends on.

    Attributes:
        state: what the database is doing now.
        is_leader: whether this node leads in `term`.
        term: the node's Raft term.
        term_start_committed: whether the leader's own first entry of `term` is committed.
        tenure: the term in which the database became primary; None when it is not.
        stepping_down: a planned hand-over is under way.
        outdated: a newer MariaDB wrote what comes next in the log, which this replica must not apply.
    """

    state: DatabaseState
    is_leader: bool
    term: int
    term_start_committed: bool
    tenure: int | None
    stepping_down: bool = False
    outdated: bool = False


def next_step(situation: Situation) -> Step:
    """Return the one thing to do in this situation.

    Losing the term comes before everything else: a primary of an older term may hold commits that wait
    for an acknowledgement that must never come.
    """
    s = situation
    if s.tenure is not None and (not s.is_leader or s.tenure != s.term):
        return Step.FENCE
    match s.state:
        case DatabaseState.STOPPED:
            return Step.RECOVER
        case DatabaseState.CLONE_NEEDED:
            return Step.CLONE
        case DatabaseState.REPLICA if s.term_start_committed and s.is_leader:
            return Step.WAIT if s.outdated or s.stepping_down else Step.PROMOTE
        case _:
            return Step.WAIT
