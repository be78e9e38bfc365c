"""This module finds the scope of the doubt about a recovered server's data, from evidence and the log."""

from wolfscale.mysql.binlog.gtid import parse_gtid
from wolfscale.replication.log.group_tables import GroupsDropped, GroupTables, visit_groups
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.recovery.decision import REPAIRABLE, CloneNeeded, Recovery, has_gap
from wolfscale.replication.recovery.log_evidence import CommittedLog
from wolfscale.replication.recovery.node_record import NodeRecord
from wolfscale.replication.recovery.scope import EVERYTHING, Scope


def may_be_repaired(needed: CloneNeeded, recovery: Recovery, record: NodeRecord, log: ReplicatedLog) -> bool:
    """Return whether comparing tables can make doubtful data whole, so that it needs no clone.

    A comparison cannot find writes that the disk has lost, nor change what an XA transaction has prepared.
    """
    return (
        needed.reason in REPAIRABLE
        and not has_gap(needed.position, CommittedLog(log, complete=False))
        and not (record.intent and record.intent_scope is None)
        and not recovery.tail.has_xa
        # A replica at a known position has prepared only what the log has.
        and not (recovery.prepared_xa and (record.tenure is not None or not needed.exact))
    )


def uncheckpointed_range(record: NodeRecord, log: ReplicatedLog) -> tuple[int, int]:
    """Return the GTID sequence numbers of the checkpointed group, and of the last one that may be
    half done.
    """
    checkpointed = parse_gtid(record.settled.gtid).sequence if record.settled.gtid else 0
    until = parse_gtid(record.unsettled.gtid).sequence if record.unsettled is not None else 0
    if record.tenure is not None:
        own = CommittedLog(log, complete=True).groups_of_term(record.tenure.term, record.settled.index)
        until = max([until, *(group.gtid.sequence for group in own)])
    return checkpointed, until


async def scope_of(
    needed: CloneNeeded, recovery: Recovery, record: NodeRecord, log: ReplicatedLog
) -> Scope | None:
    """Return what is in doubt, or None if an XA transaction is, which only a clone resolves.

    Args:
        needed: the decision about the data, made with the complete log.
        recovery: the evidence that the recovery found.
        record: the node record after the recovery.
        log: the log, which has committed all that the server was given or may have written.
    """
    groups: list[GroupTables] = []
    try:
        await visit_groups(log, *uncheckpointed_range(record, log), groups.append)
    except GroupsDropped:
        return None
    if any(group.is_xa for group in groups):
        return None
    is_explained = record.tenure or record.unsettled or record.repair or recovery.tail.interrupted
    if not needed.exact or (recovery.boot_group is not None and not is_explained):
        return EVERYTHING
    scope = record.repair.scope if record.repair is not None else Scope()
    for group in groups:
        scope |= Scope.of(group.tables, definitions=group.is_statement)
    scope |= recovery.tail.scope | recovery.traces.written | Scope.of(recovery.tail.interrupted_tables)
    marked = record.intent_scope if record.intent else None
    if marked is not None:
        scope |= marked.named
    if (marked is not None and marked.opaque) or (recovery.boot_group and not recovery.tail.interrupted):
        scope |= recovery.traces.moved | Scope(definitions=True)
    return scope | Scope(definitions=bool(recovery.tail.interrupted))
