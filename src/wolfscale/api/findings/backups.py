"""These checks examine the automatic backups."""

from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import Seen
from wolfscale.api.findings.wording import duration, error, info, listed, warning
from wolfscale.host.security.expiry import shown_time

_LOOK = "check the store, and read the messages of the member that uploads"


def unrestorable(seen: Seen) -> Iterator[Finding]:
    """Report that the store has no backup, lacks the recent log, or has only a stale backup."""
    backup, now = seen.status.backup, seen.now
    if backup is None:
        return
    if backup.restorable_to is None:
        if backup.problem:
            yield error("no backup is known, so all data may be lost if all machines are", _LOOK)
        else:
            yield info("no backup is known yet", "wait: a sound member takes the first one at once")
    elif now > backup.log_stale_at:
        yield error(
            f"the store lacks the last {duration(now - backup.restorable_to)} of the log, so a restore would "
            "lack these commits",
            _LOOK,
        )
    if backup.backup_at is not None and now > backup.backup_stale_at:
        yield warning(
            f"the newest backup is {duration(now - backup.backup_at)} old, so a restore would take longer",
            f"{_LOOK}. A backup needs a member with sound data that no other is cloning",
        )


def failing_uploads(seen: Seen) -> Iterator[Finding]:
    """Report why the uploader's last upload has failed."""
    if (backup := seen.status.backup) is not None and backup.problem:
        yield warning(
            f"backups fail on {backup.keeper}: {backup.problem}",
            "remove the cause. The upload is tried again, also by other followers",
        )


def gaps(seen: Seen) -> Iterator[Finding]:
    """Report that some times between the oldest backup and now cannot be restored."""
    if (backup := seen.status.backup) is not None and backup.gaps:
        yield info(
            "the archive of the log has a gap, since the members had purged their logs before an upload",
            "run `wolfscale backup list` to see which times are restorable. Raise retention_hours in [wal] "
            "to outlast a longer outage of the store",
        )


def suspect_times(seen: Seen) -> Iterator[Finding]:
    """Report the times to which a restore may give other data than the cluster had."""
    if (backup := seen.status.backup) is None:
        return
    is_alone = sum(member.suffrage != "witness" for member in seen.status.members) == 1
    after_drill = (
        "check these tables, and run `wolfscale accept-data`"
        if is_alone
        else "the members are compared first"
    )
    for each in backup.suspect:
        what = f"may differ in {', '.join(each.tables) or 'any table'}: {each.reason}"
        if backup.reaches_the_end(each):
            yield warning(
                f"a restore to any time since {shown_time(each.first)} {what}",
                f"wait for the next backup by a sound member. After a drill, {after_drill}",
            )
        else:
            yield info(
                f"a restore to a time from {shown_time(each.first)} to {shown_time(each.last)} {what}",
                "restore to another time, or check these tables afterwards",
            )


def failed_drill(seen: Seen) -> Iterator[Finding]:
    """Report that the last drill has failed."""
    if (backup := seen.status.backup) is not None and backup.failed_drill is not None:
        yield warning(
            f"the drill of a restore failed {duration(max(0.0, seen.now - backup.failed_drill.at))} ago",
            f"read its report in {backup.place}/drills, remove the cause, and repeat the drill",
        )


def undeleted(seen: Seen) -> Iterator[Finding]:
    """Report that the store keeps expired files."""
    if (backup := seen.status.backup) is not None and backup.undeleted:
        yield info(
            f"expired backups are not deleted: {backup.undeleted}",
            "allow the nodes' key to delete, or let the store's own rules delete old files. See "
            "docs/backup.md",
        )


def mixed_targets(seen: Seen) -> Iterator[Finding]:
    """Report that the members do not all have the same target."""
    if (backup := seen.status.backup) is not None and len(set(backup.targets.values())) > 1:
        targets = {name: target or "none" for name, target in backup.targets.items()}
        yield warning(
            f"the members have different targets for backups: {listed(targets)}",
            "give all nodes the same [backup] section, since uploading passes from one member to another",
        )
