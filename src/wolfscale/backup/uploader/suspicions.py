"""These pure functions turn what has happened outside the log into suspicions against existing backups."""

from wolfscale.backup.archive import CLOCK_SECONDS
from wolfscale.backup.format import Settings
from wolfscale.backup.server_settings import differences
from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.names import Suspicion
from wolfscale.backup.store.suspects import against, of_last_resort
from wolfscale.backup.uploader.orders import Orders
from wolfscale.replication.members.backups import UNSAFE_DDL, ComparisonRequest, WrongData


def of_orders(catalog: Catalog, orders: Orders) -> list[Suspicion]:
    """Return a suspicion for each case of wrong data, and for the newest last resort.

    Each is recorded once and before any further backup, so it names no backup from after the repair.
    """
    found = [(_of_ddl if each.sequence else _of_member)(catalog, each) for each in orders.wrong]
    last_resort = of_last_resort(catalog, orders.newest_lineage)
    return [*found, last_resort] if last_resort.backups else found


def _of_member(catalog: Catalog, wrong: WrongData) -> Suspicion:
    return Suspicion(
        id=f"wrong-{wrong.id:x}",
        reason=f"the data of {wrong.member} was found to differ after it was backed up",
        backups=tuple(
            each.name
            for each in catalog.backups
            if each.member == wrong.member and each.ended_at >= wrong.since
            if each.began_at < wrong.until + CLOCK_SECONDS
        ),
        tables=wrong.tables,
    )


def _of_ddl(catalog: Catalog, wrong: WrongData) -> Suspicion:
    return Suspicion(
        id=f"ddl-{wrong.sequence}",
        reason=UNSAFE_DDL,
        backups=tuple(each.name for each in catalog.backups if each.last.sequence < wrong.sequence),
        after=wrong.sequence - 1,
        tables=wrong.tables,
        is_of_log=True,
    )


def of_settings(catalog: Catalog, settings: Settings, after: int) -> list[Suspicion]:
    """Return the suspicion against backups with other settings than a server has had since some position."""
    changes = {each.name: differences(each.settings, settings) for each in catalog.backups if each.settings}
    newest = catalog.backups[-1].name if catalog.backups else ""
    if not changes.get(newest):
        return []
    reason = f"MariaDB's settings have changed since the backup: {', '.join(changes[newest])}"
    backups = tuple(name for name, changed in changes.items() if changed)
    return [Suspicion(id=f"settings-{newest}", reason=reason, backups=backups, after=after)]


def compared_for(catalog: Catalog, member: str, orders: Orders) -> tuple[str, ...]:
    """Return the ids of the suspicions about which a member was found right, now or before a backup."""
    earlier = (each.compared_for for each in catalog.backups if each.member == member)
    accepted = (each.id for each in catalog.suspicions if each.acceptance in catalog.sizes)
    done = set(accepted if orders.is_alone else orders.compared_for).union(*earlier)
    return tuple(each.id for each in catalog.suspicions if each.id in done)


def requests(catalog: Catalog, member: str, orders: Orders) -> dict[str, ComparisonRequest]:
    """Return the comparisons without which a member's next backup would be suspect, by their suspicion."""
    done = compared_for(catalog, member, orders)
    return {each.id: each.request for each in catalog.suspicions if each.request and each.id not in done}


def call_for_backup(catalog: Catalog, member: str, orders: Orders) -> bool:
    """Return whether the newest backup is suspect, and one that a member took now would be better."""
    found = against(catalog, newest := catalog.backups[-1])
    if requests(catalog, member, orders):
        # No comparison will come. The fault may be the backup's alone, so the store gets one other.
        if orders.is_alone and any(newest.name in each.backups for each in found):
            return True
        # A backup with suspect tables is still better than one that cannot be read, or used at all.
        return any(not (each.tables or each.request) for each in found)
    return bool(found)
