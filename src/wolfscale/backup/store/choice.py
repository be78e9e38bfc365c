"""A restore from a store chooses the backup and the files of the log that it needs; this does no I/O."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from wolfscale.backup.errors import RestoreRefused
from wolfscale.backup.replay import Until
from wolfscale.backup.store.catalog import Catalog, first_second
from wolfscale.backup.store.names import LogFile, Manifest


@dataclass(frozen=True, slots=True, kw_only=True)
class Choice:
    """A restore reads this backup, and applies these files of the log up to `until`."""

    backup: Manifest
    files: Sequence[LogFile]
    until: Until


def choose(catalog: Catalog, until: Until, name: str | None = None) -> Choice:
    """Return the newest backup before the point at which a restore stops, and the log up to that point.

    Args:
        catalog: the cluster's backups, of which there is at least one.
        until: the point; without one, all of the log after the backup is chosen.
        name: the backup to use; None for any.

    Raises:
        RestoreRefused: no backup is before the point, or the log does not reach it.
    """
    backups = [backup for backup in catalog.backups if name in (None, backup.name)]
    if not backups:
        raise RestoreRefused(f"there is no complete backup {name}: `wolfscale backup list` shows the names")
    if until == Until():
        return Choice(backup=backups[-1], files=catalog.log_after(backups[-1]), until=until)
    if earlier := [backup for backup in backups if _is_before(backup, until)]:
        files = catalog.log_after(earlier[-1])
        for count, file in enumerate(files, 1):
            if until.is_reached(file.last, file.time):
                stop = replace(until, not_before=file.after + 1)
                return Choice(backup=earlier[-1], files=files[:count], until=stop)
    point = until.gtid or f"{until.moment:%Y-%m-%d %H:%M:%S}"
    raise RestoreRefused(
        f"{f'{name} and the log after it do' if name else 'the store does'} not reach {point}: the cluster "
        f"is restorable {catalog.shown_times()}. Without --until, the newest state is restored"
    )


def _is_before(backup: Manifest, until: Until) -> bool:
    if until.moment is not None:
        return first_second(backup) <= until.moment.timestamp()
    return until.gtid is not None and backup.last.sequence < until.gtid.sequence
