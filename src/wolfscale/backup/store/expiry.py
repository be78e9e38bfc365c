"""These pure functions say which files of a cluster's directory no restore needs any more."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import accumulate

from wolfscale.backup.store.catalog import Catalog, first_second
from wolfscale.backup.store.names import Manifest, backup_of, log_file, manifest_name, term_marks, upload_of
from wolfscale.backup.store.suspects import of_data


@dataclass(frozen=True, slots=True, kw_only=True)
class Retention:
    """A retention says what is kept.

    Attributes:
        seconds: the time for which each moment stays restorable.
        weeks: a full backup is kept of the newest week that has one, and of so many before; 0 for none.
        months: the same for months.
        spare: the number of newest backups that count as within `seconds`, whatever the time.
    """

    seconds: float
    weeks: int = 0
    months: int = 0
    spare: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Expiry:
    """An expiry deletes `files`, after it has marked the backups that stay although their log goes."""

    files: list[str]
    without_log: list[str]


def expired(catalog: Catalog, retention: Retention, *, now: float, wanted: Collection[str] = ()) -> Expiry:
    """Return what no restore within the retention needs; no backup may be under way.

    The newest backup that ended before the retention stays, with all that follows it. So do the bases of
    these, the weekly and monthly backups, and every file that has another name than ours.

    Args:
        catalog: the directory's files.
        retention: what is kept.
        now: the time, in seconds since 1970.
        wanted: the ids of the suspicions that stay, since they would be recorded again.
    """
    keep = retention.seconds
    old = _old_backups(catalog.backups[: max(0, len(catalog.backups) - retention.spare)], now, keep)
    first = old[-1] if old else next(iter(catalog.backups), None)
    recent = {each.name: each for each in catalog.backups[catalog.backups.index(first) :]} if first else {}
    aged_before = min(recent) if old else ""
    kept = {
        *recent,
        *(each.base for each in recent.values() if each.base),
        *_one_a_period(catalog, "%G-%V", retention.weeks),
        *_one_a_period(catalog, "%Y-%m", retention.months),
    }
    readable = {each.name for each in catalog.backups}
    needed = [(span.backups[0].last.sequence, span.last.sequence) for span in catalog.spans()]
    names = []
    for name, size in catalog.sizes.items():
        intended = upload_of(name)
        if (backup := backup_of(intended)) is not None:
            # A manifest that cannot be read may be a later release's, so its backup expires by age.
            is_unfinished = name != intended or manifest_name(backup) not in catalog.sizes
            if is_unfinished or (backup not in kept and (backup in readable or backup < aged_before)):
                names.append(name)
        elif first is not None and (file := log_file(intended)) is not None:
            is_partial = name != intended or size != file.size
            is_replaced = any(after <= file.after and file.last.sequence <= last for after, last in needed)
            if file.last.sequence <= first.last.sequence or (is_partial and is_replaced):
                names.append(name)
    older = kept.difference(recent)
    return Expiry(
        # A store that forbids deletions is not asked for the sake of a few bytes.
        files=[*names, *_small_files(catalog, kept, now - keep, wanted)] if names else [],
        without_log=[each.name for each in catalog.backups if each.name in older and catalog.has_log(each)],
    )


def _one_a_period(catalog: Catalog, period: str, count: int) -> Iterator[str]:
    """Yield the first full backup of each of the newest periods in UTC, or the first that is not suspect.

    Only periods with a full backup count, so neither an outage nor a wrong clock makes these expire.
    """
    periods: dict[str, list[Manifest]] = {}
    for backup in (each for each in catalog.backups if count and not each.base):
        periods.setdefault(datetime.fromtimestamp(backup.began_at, UTC).strftime(period), []).append(backup)
    for backups in list(periods.values())[-count - 1 :]:
        yield min(backups, key=lambda each: bool(of_data(catalog, each))).name


def _old_backups(backups: list[Manifest], now: float, keep: float) -> list[Manifest]:
    """Return the backups before the retention; one that is dated before its predecessor had a wrong clock."""
    past = [each for each in backups if each.ended_at <= now]
    latest = accumulate((each.ended_at for each in past), max)
    dated = (each for each, time in zip(past, latest, strict=True) if each.ended_at == time)
    return [each for each in dated if first_second(each) <= now - keep]


def _small_files(
    catalog: Catalog, kept: Collection[str], before: float, wanted: Collection[str]
) -> list[str]:
    marks = [mark.name for mark in term_marks(catalog.sizes)]
    drills, newest = catalog.drills(), catalog.newest_drills()
    backups = [each for each in catalog.backups if each.name in kept]
    over = [
        each for each in catalog.suspicions if each.id not in wanted and not any(map(each.covers, backups))
    ]
    return [
        *marks[:-1],
        *(name for name in catalog.sizes if name != upload_of(name) and term_marks([upload_of(name)])),
        *(name for name, drill in drills.items() if drill.at < before and drill not in newest),
        *(each.name for each in over),
        *(each.acceptance for each in over if each.acceptance in catalog.sizes),
    ]
