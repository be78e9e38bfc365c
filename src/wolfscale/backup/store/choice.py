"""A restore from a store chooses the backup and the files of the log that it needs; this does no I/O."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from wolfscale.backup.errors import RestoreRefused
from wolfscale.backup.selection import Until
from wolfscale.backup.store.catalog import Catalog, first_second
from wolfscale.backup.store.names import LogFile, Manifest
from wolfscale.backup.store.suspects import of_restore
from wolfscale.backup.times import shown_time
from wolfscale.mysql.binlog.gtid import Gtid

_OLDER = ". `wolfscale backup list` shows older backups, which --backup selects"


@dataclass(frozen=True, slots=True, kw_only=True)
class Choice:
    """A restore reads this backup, and applies these files of the log up to `until`.

    Attributes:
        instead_of: the newer backup that is not read because it is suspect; None if there is none.
    """

    backup: Manifest
    files: Sequence[LogFile]
    until: Until
    instead_of: Manifest | None = None

    @property
    def last(self) -> Gtid:
        """Return the GTID of the last transaction that the backup and the files hold."""
        return self.files[-1].last if self.files else self.backup.last


def choose(catalog: Catalog, until: Until, name: str | None = None) -> Choice:
    """Return a backup before the point at which a restore stops, and the log up to that point.

    It is the newest such backup, unless that restore is suspect and one from an older backup is not.

    Args:
        catalog: the cluster's backups, of which there is at least one.
        until: the point; without one, all of the log after the backup is chosen.
        name: the backup to use; None for any that the log continues.

    Raises:
        RestoreRefused: no backup is before the point, or the log does not reach it.
    """
    backups = [each for each in catalog.backups if (each.name == name if name else catalog.has_log(each))]
    if not backups:
        raise RestoreRefused(f"there is no complete backup {name}: `wolfscale backup list` shows the names")
    newest: Choice | None = None
    for backup in reversed([backup for backup in backups if _is_before(backup, until)]):
        choice = _from(catalog, backup, until)
        if choice is None or (newest is not None and choice.last.sequence < newest.backup.last.sequence):
            break
        if not of_restore(catalog, backup, choice.last.sequence):
            return replace(choice, instead_of=newest.backup if newest else None)
        newest = newest or choice
    if newest is not None:
        return newest
    point = shown_time(until.moment.timestamp()) if until.moment is not None else until.gtid
    older = "" if all(map(catalog.has_log, catalog.backups)) else _OLDER
    raise RestoreRefused(
        f"{f'{name} and the log after it do' if name else 'the store does'} not reach {point}: the cluster "
        f"is restorable {catalog.shown_times()}. Without --until, the newest state is restored{older}"
    )


def gap_after(catalog: Catalog, last: Gtid) -> str:
    """Describe what the store holds beyond the end of a log, or return an empty string if it is nothing."""
    newest = max(catalog.ends(), key=lambda gtid: gtid.sequence)
    if newest.sequence <= last.sequence:
        return ""
    return f"the store has transactions up to {newest}, but its log has a gap after {last}"


def _from(catalog: Catalog, backup: Manifest, until: Until) -> Choice | None:
    files = catalog.log_after(backup.last) if catalog.has_log(backup) else []
    if until == Until():
        return Choice(backup=backup, files=files, until=until)
    for count, file in enumerate(files, 1):
        if until.is_reached(file.last, file.time):
            return Choice(backup=backup, files=files[:count], until=replace(until, not_before=file.after + 1))
    return None


def _is_before(backup: Manifest, until: Until) -> bool:
    if until.moment is not None:
        return first_second(backup) <= until.moment.timestamp()
    return until.gtid is None or backup.last.sequence < until.gtid.sequence
