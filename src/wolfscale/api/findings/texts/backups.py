"""These alerts concern the automatic backups."""

from wolfscale.api.findings.texts.alert import Alert, error, info, warning

_LOOK = "check the store, and read the messages of the member that uploads"
_NEXT_BACKUP = "wait for the next backup, which needs a member with sound data"


class Backups(Alert):
    """These alerts say that backups fail, or that a restore would be incomplete or wrong."""

    NONE_YET = info("no backup is known yet", "wait: a member with sound data takes the first backup at once")
    UPLOADS_FAIL = warning(
        "backups fail on {node}: {reason}",
        "remove the cause. The upload is tried again, also by other followers",
        note="The bucket may be full, or its key may have expired.",
    )
    NONE = error("no backup is known, so the loss of all machines could lose all data", _LOOK)
    STALE_LOG = error(
        "the backup store lacks the last {time} of the log, so a restore would lack these commits",
        _LOOK,
        note="If no alert says that backups fail, the store is too slow.",
    )
    STALE_BACKUP = warning(
        "the newest backup is {time} old, so a restore would take longer",
        f"{_LOOK}. A backup needs a member that has sound data and is not the donor of a clone",
    )
    GAP = info(
        "the archive of the log has a gap, since the members purged that part before it was uploaded",
        "run `wolfscale backup list` to see which times are restorable. Raise retention_hours in [wal] to "
        "outlast a longer outage of the store",
    )
    SUSPECT = warning(
        "a restore to any time since {start} may differ in {tables}: {reason}",
        f"{_NEXT_BACKUP}. After a drill, the members are compared first, so start any that is down",
        note="The newest backup is [suspect](backup.md#suspect-restores).",
    )
    SUSPECT_ON_SINGLE_NODE = SUSPECT.with_step(
        f"{_NEXT_BACKUP}. After a drill, check these tables, and run `wolfscale accept-data`",
        case="On a single node",
    )
    ONCE_SUSPECT = info(
        "a restore to a time from {start} to {end} may differ in {tables}: {reason}",
        "restore to another time, or check these tables afterwards",
    )
    DRILL_FAILED = warning(
        "the restore drill failed {time} ago",
        "read its report in {store}/drills, remove the cause, and repeat the drill",
        note="A real restore may fail too. `wolfscale backup drill` repeats the drill.",
    )
    UNDELETED = info(
        "expired backups are not deleted: {reason}",
        "allow the nodes' key to delete, or let the store's own rules delete old files. See docs/backup.md",
        note="Backups work, but the store keeps growing until it has "
        "[a lifecycle rule](backup.md#the-least-rights).",
    )
    TARGETS_DIFFER = warning(
        "the members have different targets for backups: {targets}",
        "give all nodes the same [backup] section, since any member may become the uploader",
        note="Restart the changed nodes in turn.",
    )
