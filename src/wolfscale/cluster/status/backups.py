"""This module assembles the status of the automatic backups from the members' notices."""

from collections.abc import Mapping

from wolfscale.api.models import BackupStatus, DrillStatus, SuspectStatus
from wolfscale.replication.members.backups import Drill, UploaderReport
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.steps import DatabaseState

LOG_GRACE_SECONDS = 300
"""The log in the store is stale when it is older than the time between two uploads and this."""


def backup_status(own: MemberNotice, live: Mapping[str, MemberNotice]) -> BackupStatus | None:
    """Return the status from the notices of the live members, by name; None if none has a target."""
    notices = {name: one.backups for name, one in live.items() if one.state is not DatabaseState.NONE}
    if not any(notice.target for notice in notices.values()):
        return None
    uploader = next((name for name, notice in notices.items() if notice.keeps), "")
    report = notices[uploader].report if uploader else UploaderReport()
    status = BackupStatus(
        targets={name: notice.target for name, notice in notices.items()},
        keeper=uploader,
        copied_bytes=report.copied_bytes,
        problem=report.problem,
        undeleted=report.undeleted,
    )
    known = own.backups.report.restorable
    if known is None or known.times is None:
        return status
    first, last = known.times
    found = {
        "place": known.place,
        "restorable_from": first,
        "restorable_to": last,
        "log_stale_at": last + max(one.archive_seconds for one in notices.values()) + LOG_GRACE_SECONDS,
        "backup_at": known.backup_at,
        "backup_stale_at": known.stale_at,
        "gaps": known.gaps,
        "suspect": tuple(
            SuspectStatus(first=each.times[0], last=each.times[1], reason=each.reason, tables=each.tables)
            for each in known.suspect
        ),
        "proof": _drill(known.proof),
        "failed_drill": _drill(known.failed_drill),
    }
    return status.model_copy(update=found)


def _drill(drill: Drill | None) -> DrillStatus | None:
    return DrillStatus(at=drill.at, seconds=drill.seconds, outcome=drill.outcome) if drill else None
