"""These metrics describe the automatic backups; every member has them once one has a target."""

from wolfscale.api.models import BackupStatus
from wolfscale.cluster.metrics.metric import Sample, Samples, gauge

FROM = gauge("backup_restorable_from_timestamp_seconds", "The first restorable time after the last gap.")
TO = gauge("backup_restorable_to_timestamp_seconds", "The last restorable time; 0 if none is known.")
NEWEST = gauge("backup_timestamp_seconds", "When the newest backup ended; 0 if none is known.")
STALE = gauge("backup_stale", "1 if a scheduled backup is overdue by a whole period.")
GAPS = gauge("backup_gaps", "Gaps in the archive of the log.")
FAILING = gauge("backup_failing", "1 if the last upload has failed.")
SUSPECT = gauge("backup_suspect", "1 if a restore to the last restorable time is suspect.")
PROVEN = gauge("backup_drill_timestamp_seconds", "When a drill last passed; 0 if none has.")
RESTORE = gauge("backup_drill_duration_seconds", "How long the restore of that drill took.")
DRILL_FAILED = gauge("backup_drill_failed", "1 if the last drill has failed.")

METRICS = (FROM, TO, NEWEST, STALE, GAPS, FAILING, SUSPECT, PROVEN, RESTORE, DRILL_FAILED)


def backup_samples(backup: BackupStatus, now: float) -> Samples:
    """Yield the metric samples for the automatic backups."""
    yield Sample(FROM, backup.restorable_from or 0)
    yield Sample(TO, backup.restorable_to or 0)
    yield Sample(NEWEST, backup.backup_at or 0)
    yield Sample(STALE, backup.backup_at is not None and now > backup.backup_stale_at)
    yield Sample(GAPS, backup.gaps)
    yield Sample(FAILING, bool(backup.problem))
    yield Sample(SUSPECT, any(map(backup.reaches_the_end, backup.suspect)))
    yield Sample(PROVEN, backup.proof.at if backup.proof else 0)
    yield Sample(RESTORE, backup.proof.seconds if backup.proof else 0)
    yield Sample(DRILL_FAILED, backup.failed_drill is not None)
