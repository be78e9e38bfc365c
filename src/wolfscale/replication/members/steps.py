"""A pure function decides the next step of a node's MariaDB from its state, without a clock or a socket.

Each role has one way in and one way out. A server always boots as a replica, at exactly InnoDB's position. It
becomes primary only when its node leads and it has applied everything before the leader's first entry. It
leaves that role by a planned drain, or by being killed and recovered. `succession` decides separately whether
another member should lead.
"""

from dataclasses import dataclass
from enum import Enum


class DatabaseState(Enum):
    """The node's MariaDB is always in one of these states.

    A peer cannot read a status with a state that its release does not know. So a repair has no state of its
    own, and shows as `CLONE_NEEDED` and `RECOVERING`.
    """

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


SERVING = frozenset({DatabaseState.REPLICA, DatabaseState.PRIMARY})


class Step(Enum):
    """The database's lifecycle takes one of these steps next."""

    WAIT = "wait"
    """The lifecycle has nothing to do until something changes."""
    RECOVER = "recover"
    """The lifecycle makes sure that no server runs, recovers the data, and boots the server as a replica."""
    CLONE = "clone"
    """The lifecycle replaces the data with a clone from a peer, or goes on with it as a last resort."""
    REPAIR = "repair"
    """The lifecycle makes some tables of a serving replica equal to the leader's."""
    REPAIR_RECOVERED = "repair after recovery"
    """The lifecycle repairs what a recovery has left in doubt, before the server serves again."""
    PROMOTE = "promote"
    """The lifecycle promotes the replica to primary of the current term."""
    FENCE = "fence"
    """The lifecycle kills a primary whose term is over; recovery follows."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Situation:
    """The choice of the lifecycle's next step depends on these facts alone.

    Attributes:
        state: the database's current state.
        is_leader: whether this node leads in `term`.
        term: the node's Raft term.
        term_start_committed: whether the leader's own first entry of `term` is committed.
        primary_term: the term in which the server became primary; None when it is not primary.
        stepping_down: whether a planned leadership transfer is under way.
        outdated: whether a newer MariaDB wrote the next group in the log, which this replica must not apply.
        repair_due: whether the replica has tables to repair, and a leader to compare them with.
        repairable: whether a recovery has left the data in doubt, and another member has data that serves.
    """

    state: DatabaseState
    is_leader: bool
    term: int
    term_start_committed: bool
    primary_term: int | None
    stepping_down: bool = False
    outdated: bool = False
    repair_due: bool = False
    repairable: bool = False


def next_step(situation: Situation) -> Step:
    """Return the step that the database's lifecycle takes next in this situation.

    A lost term is handled before everything else, because a primary of an older term may hold commits that
    wait for an acknowledgement which must never come.
    """
    s = situation
    if s.primary_term is not None and (not s.is_leader or s.primary_term != s.term):
        return Step.FENCE
    match s.state:
        case DatabaseState.STOPPED:
            return Step.RECOVER
        case DatabaseState.CLONE_NEEDED:
            return Step.REPAIR_RECOVERED if s.repairable else Step.CLONE
        case DatabaseState.REPLICA if s.term_start_committed and s.is_leader:
            return Step.WAIT if s.outdated or s.stepping_down else Step.PROMOTE
        case DatabaseState.REPLICA if s.repair_due:
            return Step.REPAIR
        case _:
            return Step.WAIT
