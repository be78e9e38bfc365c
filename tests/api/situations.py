"""This module builds the statuses of clusters in which something is wrong."""

from tests.support.statuses import member, node
from wolfscale.api.dashboard_models import Event, Finding, History, HistorySeries, Severity
from wolfscale.api.findings.checks import findings
from wolfscale.api.models import (
    BackupStatus,
    CloneStatus,
    DatabaseState,
    DatabaseStatus,
    FailoverStatus,
    ImportStatus,
    MemberStatus,
    NodeStatus,
    SettingStatus,
    SuspectStatus,
)

NOW = 1_000_000.0
DAY = 86400.0
GIB = 1 << 30
NOTHING_KNOWN = HistorySeries()
HEALTHY = (member(1, writable=True), member(2), member(3))


def seen(
    status: NodeStatus, *, series: HistorySeries = NOTHING_KNOWN, events: tuple[Event, ...] = ()
) -> tuple[Finding, ...]:
    return findings(status, History(end_time=NOW, series=series), events)


def with_member(number: int, **changes: object) -> NodeStatus:
    """A healthy cluster but for one member."""
    return node(
        members=tuple(one.model_copy(update=changes) if one.number == number else one for one in HEALTHY)
    )


def without_successor(*others: MemberStatus) -> NodeStatus:
    status = node(members=(HEALTHY[0], *others))
    return status.model_copy(update={"failover": FailoverStatus(spare_leaders=0)})


def down(*numbers: int) -> tuple[MemberStatus, ...]:
    return tuple(
        one.model_copy(update={"alive": False, "silent_seconds": 150.0}) if one.number in numbers else one
        for one in HEALTHY
    )


def database(state: DatabaseState, reason: str = "", clone: CloneStatus | None = None) -> DatabaseStatus:
    return DatabaseStatus(state=state, reason=reason, clone=clone)


def outdated() -> DatabaseStatus:
    return DatabaseStatus(
        state=DatabaseState.RECOVERING,
        reason="too old",
        version="10.11.19-MariaDB-log",
        needs_version="11.8.9-MariaDB-log",
    )


def backed_up(**changes: object) -> NodeStatus:
    """A healthy cluster whose automatic backups are current but for these changes."""
    times = {"restorable_to": NOW - 900, "log_stale_at": NOW + 1, "backup_at": NOW - 3 * DAY}
    backup = BackupStatus(targets={"node-1": "/b"}, keeper="node-2", backup_stale_at=NOW + 1, **times)
    return node().model_copy(update={"backup": backup.model_copy(update=changes)})


def suspect_until(last: float) -> NodeStatus:
    """A cluster whose restores may differ in one table, up to a time."""
    return backed_up(suspect=(SuspectStatus(first=NOW - DAY, last=last, reason="why", tables=("shop.t",)),))


def importing(**changes: object) -> NodeStatus:
    """A healthy cluster with an import that gets on but for these changes."""
    status = ImportStatus(source="old:3306", databases=("shop",), phase="copying", copy_silent_seconds=59.0)
    return node().model_copy(update={"importing": status.model_copy(update=changes)})


def with_settings(*names: str, values: tuple[str | None, ...], follows_version: bool = False) -> NodeStatus:
    """A healthy cluster whose members have these values of some settings."""
    by_member = {one.name: value for one, value in zip(HEALTHY, values, strict=True)}
    settings = tuple(
        SettingStatus(name=name, values=by_member, follows_version=follows_version) for name in names
    )
    return node().model_copy(update={"differing_settings": settings})


def with_version(version: str) -> NodeStatus:
    """A healthy cluster whose second member has this version of MariaDB."""
    return with_member(2, database=DatabaseStatus(state=DatabaseState.REPLICA, version=version))


LED = HEALTHY[0].id
ERROR, WARNING, INFO = Severity.ERROR, Severity.WARNING, Severity.INFO


Row = tuple[str, NodeStatus, Severity, str, str]
"""A row has a name, a status, the severity, and words of what is wrong and of the next step."""
