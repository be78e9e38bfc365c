"""This module combines the members' notices into the status of each running schema change."""

from collections.abc import Mapping, Sequence

from wolfscale.api.models import DatabaseState, MemberStatus, SchemaChangeStatus, SchemaProgressStatus
from wolfscale.mysql.changed_tables import TableName
from wolfscale.raft.types import NodeId
from wolfscale.replication.members.notice import MemberNotice, SchemaChange

_ORIGINS = frozenset({DatabaseState.PRIMARY, DatabaseState.DEMOTING})
_APPLYING = frozenset({DatabaseState.REPLICA, DatabaseState.PROMOTING})


def schema_changes(
    members: Sequence[MemberStatus], notices: Mapping[NodeId, MemberNotice]
) -> tuple[SchemaChangeStatus, ...]:
    """Return the running schema changes, one for each table; `notices` must cover all live members."""
    reported = {one.id: notices[NodeId(one.id)].schema_changes for one in members if one.alive}
    running: dict[tuple[TableName, ...], dict[str, SchemaChange]] = {}
    for id, changes in reported.items():
        for change in changes or ():
            # Later statements on the same table wait for the oldest, which comes first.
            running.setdefault(change.tables, {}).setdefault(id, change)

    def progress(member: MemberStatus, changes: Mapping[str, SchemaChange]) -> SchemaProgressStatus:
        if (own := changes.get(member.id)) is not None:
            return SchemaProgressStatus(
                name=member.name, phase=own.phase, seconds=own.seconds, percent=own.percent
            )
        if reported.get(member.id) is None:
            return SchemaProgressStatus(name=member.name, phase="unknown")
        others = [one for one in members if one.id in changes]
        return SchemaProgressStatus(name=member.name, phase=_phase_beside(member, others))

    return tuple(
        SchemaChangeStatus(
            tables=tuple(map(str, tables)),
            members=tuple(progress(one, changes) for one in members if one.suffrage != "witness"),
        )
        for tables, changes in sorted(running.items())
    )


def _phase_beside(member: MemberStatus, running: Sequence[MemberStatus]) -> str:
    """Return the phase of a member that is not running a schema change which others are running."""
    if member.database.state in _ORIGINS:
        return "done"
    if member.database.state not in _APPLYING:
        return "unknown"
    if any(one.database.state in _ORIGINS for one in running):
        return "not begun"
    is_past = member.applied.sequence > max(one.applied.sequence for one in running)
    # The position of a member that has just finished may be newer than its list of schema changes.
    has_all = member.applied.sequence >= max(one.applied.sequence + one.applied.lag_groups for one in running)
    return "done" if is_past or has_all else "not begun"
