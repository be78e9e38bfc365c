"""These checks examine the automatic backups."""

from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import Seen
from wolfscale.api.findings.texts.backups import Backups
from wolfscale.api.findings.wording import duration, listed
from wolfscale.common.reports.wording import shown_time


def unrestorable(seen: Seen) -> Iterator[Finding]:
    """Report that the store has no backup, lacks the recent log, or has only a stale backup."""
    backup, now = seen.status.backup, seen.now
    if backup is None:
        return
    if backup.restorable_to is None:
        if backup.problem:
            yield Backups.NONE.finding()
        else:
            yield Backups.NONE_YET.finding()
    elif now > backup.log_stale_at:
        yield Backups.STALE_LOG.finding(time=duration(now - backup.restorable_to))
    if backup.backup_at is not None and now > backup.backup_stale_at:
        yield Backups.STALE_BACKUP.finding(time=duration(now - backup.backup_at))


def failing_uploads(seen: Seen) -> Iterator[Finding]:
    """Report why the uploader's last upload has failed."""
    if (backup := seen.status.backup) is not None and backup.problem:
        yield Backups.UPLOADS_FAIL.finding(node=backup.keeper, reason=backup.problem)


def gaps(seen: Seen) -> Iterator[Finding]:
    """Report that some times between the oldest backup and now cannot be restored."""
    if (backup := seen.status.backup) is not None and backup.gaps:
        yield Backups.GAP.finding()


def suspect_times(seen: Seen) -> Iterator[Finding]:
    """Report the times to which a restore may give other data than the cluster had."""
    if (backup := seen.status.backup) is None:
        return
    is_alone = sum(member.suffrage != "witness" for member in seen.status.members) == 1
    current = Backups.SUSPECT_ON_SINGLE_NODE if is_alone else Backups.SUSPECT
    for each in backup.suspect:
        start, tables = shown_time(each.first), ", ".join(each.tables) or "any table"
        if backup.reaches_the_end(each):
            yield current.finding(start=start, tables=tables, reason=each.reason)
        else:
            end = shown_time(each.last)
            yield Backups.ONCE_SUSPECT.finding(start=start, end=end, tables=tables, reason=each.reason)


def failed_drill(seen: Seen) -> Iterator[Finding]:
    """Report that the last drill has failed."""
    if (backup := seen.status.backup) is not None and backup.failed_drill is not None:
        yield Backups.DRILL_FAILED.finding(
            time=duration(max(0.0, seen.now - backup.failed_drill.at)), store=backup.place
        )


def undeleted(seen: Seen) -> Iterator[Finding]:
    """Report that the store keeps expired files."""
    if (backup := seen.status.backup) is not None and backup.undeleted:
        yield Backups.UNDELETED.finding(reason=backup.undeleted)


def mixed_targets(seen: Seen) -> Iterator[Finding]:
    """Report that the members do not all have the same target."""
    if (backup := seen.status.backup) is not None and len(set(backup.targets.values())) > 1:
        targets = {name: target or "none" for name, target in backup.targets.items()}
        yield Backups.TARGETS_DIFFER.finding(targets=listed(targets))
