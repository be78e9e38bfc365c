"""This rule decides which reads leave their replica because of `LOCK TABLES ... WRITE` (pure)."""

from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.consistency import Level, SessionConsistency
from wolfscale.proxy.cluster.table_changes import slot_of
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.rules.statement import Statement, Trait
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.transaction.states import IDLE, ReadOnly, Snapshot

_NEW_SNAPSHOTS = (Snapshot.NEXT_READ, Snapshot.EACH_READ)
_UNKNOWN = Snapshot.UNKNOWN


def heeds_write_locks(
    read: Statement,
    facts: RoutingFacts,
    consistency: SessionConsistency,
    views: Views,
    schema: bytes,
    sent_at: int | None = None,
) -> bool:
    """Return whether a read needs the leader, since its replica may show it half-done work.

    `sent_at` is the replica's position from before the read was sent, or None if it is yet to be sent.
    """
    if not (Trait.USES_TABLES in read.traits or read.read_only_start) or consistency.now is Level.EVENTUAL:
        return False
    if not may_take_snapshot(facts):
        applied = facts.locked_snapshot if keeps_snapshot(facts) else None
    elif facts.met_write_locks:
        return True
    else:
        applied = views.progress.applied_sequence if sent_at is None else sent_at
    if applied is None:
        return False
    slots: list[int] | None
    state = facts.transaction.state
    is_first = isinstance(state, ReadOnly) and state.snapshot is Snapshot.NEXT_READ
    if sent_at is None and (is_first or read.read_only_start):
        slots = None  # Later reads of any table would be bound to this snapshot.
    elif sent_at is None and views.names.are_replica_safe(read.opens, schema) is None:
        # The node is asked only for a read with a local route, which is checked again afterwards.
        default = schema.decode(errors="replace")
        slots = [slot_of(TableName(name.schema or default, name.name)) for name in read.opens]
    else:
        slots = views.names.slots_of(read.opens, schema)
    return views.progress.is_locked(slots, applied)


def has_locked_snapshot(
    read: Statement, facts: RoutingFacts, consistency: SessionConsistency, views: Views, schema: bytes
) -> bool:
    """Return whether the snapshot that a transaction must keep may have half-done work in a read's tables."""
    return (
        (facts.locked_snapshot is not None or may_take_snapshot(facts))
        and keeps_snapshot(facts)
        and heeds_write_locks(read, facts, consistency, views, schema)
    )


def keeps_snapshot(facts: RoutingFacts) -> bool:
    """Return whether the session is in a local read-only transaction that may have its snapshot already."""
    state = facts.transaction.state
    return isinstance(state, ReadOnly) and state.snapshot not in _NEW_SNAPSHOTS


def may_take_snapshot(facts: RoutingFacts) -> bool:
    """Return whether a local read may take the snapshot that decides whether it sees half-done work.

    Until a response has proved a transaction's snapshot, each statement may take it. The first that has met
    a write lock then stands for all later ones.
    """
    state = facts.transaction.state
    if not isinstance(state, ReadOnly):
        return state is IDLE
    return state.snapshot in _NEW_SNAPSHOTS or (state.snapshot is _UNKNOWN and facts.locked_snapshot is None)
