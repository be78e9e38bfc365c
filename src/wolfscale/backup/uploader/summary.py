"""This pure function sums a catalog up for the members' notices, and so for status."""

from collections.abc import Collection
from typing import Final

from msgspec.structs import replace

from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.suspects import suspect_ranges
from wolfscale.backup.uploader.orders import Schedule
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.members.backups import Restorable

SHOWN_RANGES: Final = 3
SHOWN_TABLES: Final = 10
"""A range with more tables than this names none, which stands for any."""


def summary(
    catalog: Catalog, schedule: Schedule, lost: Collection[Gtid], *, place: str, now: float
) -> Restorable:
    """Return what a cluster's directory can restore, given the positions that no member's log continues."""
    spans, (proof, failed_drill) = catalog.spans(), catalog.newest_drills()
    # A backup that is ahead of the archive is not shown as a gap, since the log to it is on its way.
    shown = next((span for span in spans if span.last not in lost), spans[-1] if spans else None)
    newest = catalog.backups[-1] if spans else None
    return Restorable(
        at=now,
        place=place,
        times=shown.times if shown else None,
        gaps=sum(span.last in lost for span in spans),
        backup_at=newest.ended_at if newest else 0.0,
        stale_at=schedule.next_after(newest.began_at) + schedule.every if newest else 0.0,
        suspect=tuple(
            each if len(each.tables) <= SHOWN_TABLES else replace(each, tables=())
            for each in suspect_ranges(catalog)[-SHOWN_RANGES:]
        ),
        proof=proof,
        failed_drill=failed_drill,
    )
