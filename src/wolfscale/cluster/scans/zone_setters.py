"""Each node tells its proxies whether a routine or a trigger sets the time zone.

Only then can a write that begins in the global zone go on in another, so only then is every write checked.
"""

from collections.abc import Callable

import trio

from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.zone_search import has_zone_setters

log = logs.logger("wolfscale.app.time_zones")

POLL_SECONDS = 1.0
MAX_PAUSE_SECONDS = 60.0
PAUSE_FACTOR = 50
"""A scan looks at each table, so the pause after it is this many times as long."""


async def watch_zone_setters(
    database: Database, lifecycle: Lifecycle, progress: Progress, publish: Callable[[bool], None]
) -> None:
    """Scan the node's own server at its start and after DDL, and publish the result, until cancelled."""
    scanned = None
    while True:
        await lifecycle.changes.wait_until(lambda: lifecycle.is_trusted)
        redefined, started = progress.redefined, trio.current_time()
        if redefined != scanned:
            is_applied = lifecycle.writable or lifecycle.applied_sequence >= redefined
            try:
                async with await database.connect() as connection:
                    found = await has_zone_setters(connection.query)
            except (WolfScaleError, OSError) as error:
                log.debug("the stored programs cannot be looked at now", reason=str(error))
            else:
                publish(found)
                scanned = redefined if is_applied else None
        pause = PAUSE_FACTOR * (trio.current_time() - started)
        await trio.sleep(min(max(pause, POLL_SECONDS), MAX_PAUSE_SECONDS))
