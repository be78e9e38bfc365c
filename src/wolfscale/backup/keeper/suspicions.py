"""These pure functions turn what has happened outside the log into suspicions against existing backups."""

from wolfscale.backup.archive import CLOCK_SECONDS
from wolfscale.backup.format import Settings
from wolfscale.backup.keeper.orders import Orders
from wolfscale.backup.server_settings import differences
from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.names import Suspicion
from wolfscale.backup.store.suspects import of_last_resort


def of_orders(catalog: Catalog, orders: Orders) -> list[Suspicion]:
    """Return a suspicion for each case of wrong data, and for the newest last resort.

    Each is recorded once and before any further backup, so it names no backup from after the repair.
    """
    found = [
        Suspicion(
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
        for wrong in orders.wrong
    ]
    last_resort = of_last_resort(catalog, orders.newest_lineage)
    return [*found, last_resort] if last_resort.backups else found


def of_settings(catalog: Catalog, settings: Settings, after: int) -> list[Suspicion]:
    """Return the suspicion against backups with other settings than a server has had since some position."""
    changes = {each.name: differences(each.settings, settings) for each in catalog.backups if each.settings}
    newest = catalog.backups[-1].name if catalog.backups else ""
    if not changes.get(newest):
        return []
    reason = f"MariaDB's settings have changed since the backup: {', '.join(changes[newest])}"
    backups = tuple(name for name, changed in changes.items() if changed)
    return [Suspicion(id=f"settings-{newest}", reason=reason, backups=backups, after=after)]
