"""These functions say how far a recovered server may differ from the leader's, without damage on either."""

from wolfscale.mysql.binlog.gtid import parse_gtid
from wolfscale.replication.log.group_tables import GroupsDropped, GroupTables, visit_groups
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.members.last_resorts import LastResorts
from wolfscale.replication.recovery.decision import CloneNeeded, decide
from wolfscale.replication.recovery.doubt import scope_of
from wolfscale.replication.recovery.log_evidence import CommittedLog
from wolfscale.replication.recovery.node_record import NodeRecord
from wolfscale.replication.recovery.resumption import start_position
from wolfscale.replication.recovery.scope import EVERYTHING, Scope


async def doubt_of_chosen(needed: CloneNeeded, record: NodeRecord, log: ReplicatedLog) -> Scope:
    """Return where the data that a leader takes as a last resort may differ from what the log has made."""
    if needed.evidence is None or record.taken or record.differs:
        return EVERYTHING
    now = decide(needed.evidence, record, CommittedLog(log, complete=True))
    if not isinstance(now, CloneNeeded) or start_position(now.position, log).gtid != now.position:
        return EVERYTHING
    return await scope_of(now, needed.evidence, record, log) or EVERYTHING


async def doubt_between(own: int, newest: int, known: LastResorts, log: ReplicatedLog) -> Scope:
    """Return where data of the newest lineage may differ from good data of an earlier one."""
    choice = known.choices[-1] if known.choices else None
    if choice is None or choice.doubt is None or (choice.previous, choice.term) != (own, newest):
        return EVERYTHING
    scope = Scope(tables=frozenset(choice.doubt), definitions=True) | Scope.of(choice.skipped)
    return await spread(scope, log, choice.since, CommittedSequence(log).value)


async def spread(scope: Scope, log: ReplicatedLog, after: int, until: int) -> Scope:
    """Return a scope with all names that DDL between two positions may have given to its tables."""

    def visit(group: GroupTables) -> None:
        nonlocal scope
        if group.is_statement and (group.tables is None or any(map(scope.covers, group.tables))):
            scope |= Scope.of(group.tables)

    try:
        await visit_groups(log, after, until if scope.tables else after, visit)
    except GroupsDropped:
        return EVERYTHING
    return scope


async def explains_rows(record: NodeRecord, log: ReplicatedLog) -> bool:
    """Return whether a crash may have left wrong rows in an InnoDB table that has the right definition.

    Only a replica can rule that out, since the log has every statement that it may have been running.
    """
    if record.unsettled is None or record.tenure or record.intent or record.taken or record.differs:
        return True
    groups: list[GroupTables] = []
    checkpointed = parse_gtid(record.settled.gtid).sequence if record.settled.gtid else 0
    await visit_groups(log, checkpointed, parse_gtid(record.unsettled.gtid).sequence, groups.append)
    return not all(group.keeps_rows for group in groups)
