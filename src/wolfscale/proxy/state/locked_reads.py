"""This rule decides which reads leave their replica because of `LOCK TABLES ... WRITE` (pure)."""

from wolfscale.proxy.cluster.consistency import Level, SessionConsistency
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.rules.statement import Statement, Trait
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.transaction.states import IDLE, ReadOnly, Snapshot

_NEW_SNAPSHOTS = (Snapshot.NEXT_READ, Snapshot.EACH_READ)


def heeds_write_locks(
    read: Statement, facts: RoutingFacts, consistency: SessionConsistency, views: Views, _schema: bytes
) -> bool:
    """Return whether a read needs the leader while its replica is short of `Progress.locked_until`.

    The tables do not matter, since a lock reaches further than its statement shows: by views and triggers.
    """
    state, view = facts.transaction.state, views.current
    return (
        (Trait.USES_TABLES in read.traits or read.read_only_start)
        and (state is IDLE or (isinstance(state, ReadOnly) and state.snapshot in _NEW_SNAPSHOTS))
        and consistency.now is not Level.EVENTUAL
        and view.writable
        and not view.cut_off
    )
