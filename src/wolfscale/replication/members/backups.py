"""Members tell each other in their notices who uploads backups, and what the store can restore."""

import msgspec


class Restorable(msgspec.Struct, frozen=True, kw_only=True):
    """A keeper has found this in the store; times are in seconds since 1970.

    Attributes:
        at: the time at which it was true.
        place: the cluster's directory in the store, or the target while it has none.
        times: the first and the last time of the newest span that can be restored; None without a backup.
        gaps: the number of places at which the log's archive has broken off for good.
        backup_at: the end of the newest backup; 0 without any.
        stale_at: the time after which that backup counts as stale; 0 without any.
    """

    at: float
    place: str
    times: tuple[int, int] | None = None
    gaps: int = 0
    backup_at: float = 0.0
    stale_at: float = 0.0


class KeeperReport(msgspec.Struct, frozen=True, kw_only=True):
    """A keeper reports its work to its node.

    Attributes:
        restorable: what the store has; None until it has been listed.
        copied_bytes: the data that the running backup has copied; None if none runs.
        problem: why the last upload of the log, or else the last backup, has failed; empty if it has not.
    """

    restorable: Restorable | None = None
    copied_bytes: int | None = None
    problem: str = ""


class BackupNotice(msgspec.Struct, frozen=True, kw_only=True):
    """A member's notice says this about automatic backups.

    Attributes:
        target: the member's `[backup] target`; empty if it has none, and so never becomes the keeper.
        archive_seconds: its time between two uploads of the log.
        appointed: the id of the keeper, if this member leads and has appointed one.
        keeps: whether this member is the keeper.
        gave_up_at: the time at which it last gave up after failures; 0 if it has succeeded since.
        report: its keeper's report, with the newest `restorable` that any member has published.
    """

    target: str = ""
    archive_seconds: int = 0
    appointed: str = ""
    keeps: bool = False
    gave_up_at: float = 0.0
    report: KeeperReport = KeeperReport()
