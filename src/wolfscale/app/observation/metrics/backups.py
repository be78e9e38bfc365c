"""These metrics describe the automatic backups; every member has them once one has a target."""

from wolfscale.api.models import BackupStatus
from wolfscale.app.observation.metrics.metric import Sample, Samples, gauge

FROM = gauge("backup_restorable_from_timestamp_seconds", "The first restorable time after the last gap.")
TO = gauge("backup_restorable_to_timestamp_seconds", "The last restorable time; 0 if none is known.")
NEWEST = gauge("backup_timestamp_seconds", "When the newest backup ended; 0 if none is known.")
STALE = gauge("backup_stale", "1 if a scheduled backup is overdue by a whole period.")
GAPS = gauge("backup_gaps", "Gaps in the archive of the log.")
FAILING = gauge("backup_failing", "1 if the last upload has failed.")

METRICS = (FROM, TO, NEWEST, STALE, GAPS, FAILING)


def backup_samples(backup: BackupStatus, now: float) -> Samples:
    """Yield the metric samples for the automatic backups."""
    yield Sample(FROM, backup.restorable_from or 0)
    yield Sample(TO, backup.restorable_to or 0)
    yield Sample(NEWEST, backup.backup_at or 0)
    yield Sample(STALE, backup.backup_at is not None and now > backup.backup_stale_at)
    yield Sample(GAPS, backup.gaps)
    yield Sample(FAILING, bool(backup.problem))
