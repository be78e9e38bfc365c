"""These pure functions say which restores may not give the data that the cluster had."""

from collections.abc import Iterator

from msgspec.structs import replace

from wolfscale.backup.store.catalog import Catalog, Span, first_second
from wolfscale.backup.store.names import Manifest, Suspicion
from wolfscale.replication.mariadb.incident import LAST_RESORT
from wolfscale.replication.members.backups import SuspectRange


def of_last_resort(catalog: Catalog, lineage: int) -> Suspicion:
    """Return the suspicion against the backups from before a term in which doubtful data was chosen."""
    return Suspicion(
        id=f"lineage-{lineage}",
        reason=LAST_RESORT,
        backups=tuple(each.name for each in catalog.backups if each.lineage < lineage),
        after=max((gtid.sequence for gtid in catalog.ends() if gtid.server_id < lineage), default=0),
    )


def against(catalog: Catalog, backup: Manifest) -> list[Suspicion]:
    """Return the suspicions against a backup: recorded ones, its base's, and what later manifests imply."""
    found = {each.id: each for each in catalog.suspicions if each.covers(backup)}
    if backup.base:
        found |= {each.id: each for each in of_data(catalog, catalog.full_of(backup))}
    later = catalog.backups[catalog.backups.index(backup) :]
    for lineage in sorted({each.lineage for each in later if each.lineage > backup.lineage}):
        implied = of_last_resort(catalog, lineage)
        found.setdefault(implied.id, implied)
    return list(found.values())


def undecided(catalog: Catalog) -> list[Suspicion]:
    """Return the suspicions against the newest backup that only a comparison or an operator can end."""
    return [each for each in against(catalog, catalog.backups[-1]) if each.request]


def of_restore(catalog: Catalog, backup: Manifest, sequence: int) -> list[Suspicion]:
    """Return the suspicions against a restore of a backup and the log up to a GTID sequence number."""
    return [each for each in against(catalog, backup) if sequence > each.after]


def of_data(catalog: Catalog, backup: Manifest) -> list[Suspicion]:
    """Return the suspicions against a backup's own data, which hold even if no log is applied to it."""
    return of_restore(catalog, backup, backup.last.sequence)


def suspect_ranges(catalog: Catalog) -> list[SuspectRange]:
    """Return the times that only a suspect restore reaches, oldest first."""
    ranges: list[SuspectRange] = []
    for span in catalog.spans():
        for found in _ranges_of(catalog, span):
            first, last = found.times
            if ranges and ranges[-1] == replace(found, times=(ranges[-1].times[0], first - 1)):
                first = ranges.pop().times[0]
            ranges.append(replace(found, times=(first, last)))
    return ranges


def _ranges_of(catalog: Catalog, span: Span) -> Iterator[SuspectRange]:
    """Yield what is suspect between each backup of a span and the next; an older one may stand in."""
    end = span.times[1]
    ends = [*(first_second(each) - 1 for each in span.backups[1:]), end]
    clean_until = 0
    for backup, last in zip(span.backups, ends, strict=True):
        suspicions = against(catalog, backup)
        if not suspicions:
            return
        after = min(each.after for each in suspicions)
        if after >= backup.last.sequence:
            clean = [file.time for file in span.files if file.last.sequence <= after]
            clean_until = max(clean_until, *clean, end if after >= span.last.sequence else 0)
        first = max(first_second(backup), clean_until + 1)
        if first <= last:
            tables = [each.tables for each in suspicions]
            yield SuspectRange(
                times=(first, last),
                reason="; ".join(dict.fromkeys(each.reason for each in suspicions)),
                tables=tuple(sorted(set().union(*tables))) if all(tables) else (),
            )
