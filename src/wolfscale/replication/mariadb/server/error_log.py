"""The node rotates the error log of a managed server, which MariaDB would let grow without a limit."""

from contextlib import suppress
from pathlib import Path

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.errors import WolfScaleError
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.server.managed import ManagedServer
from wolfscale.replication.mariadb.server.process import rotated

log = logs.logger("wolfscale.replication.database")

MAX_BYTES = 64 << 20
POLL_SECONDS = 60.0


async def keep_error_log_short(database: Database) -> None:
    """Rotate a managed server's error log whenever it is full, until cancelled."""
    server, failures = database.server, logs.Repetition()
    while True:
        await sleep_aligned(POLL_SECONDS)
        try:
            if isinstance(server, ManagedServer):
                await rotate_if_full(database, server.error_log)
        except (WolfScaleError, OSError) as error:
            if times := failures.times(str(error)):
                log.info("MariaDB's error log could not be rotated yet", reason=str(error), times=times)


async def rotate_if_full(database: Database, path: Path) -> None:
    """Let a full error log replace the one before it, and have the server begin a new one.

    Raises:
        ServerError, ConnectionLost: the server goes on writing to the renamed file, until the next call.
        OSError: the file cannot be renamed.
    """
    file = trio.Path(path)
    with suppress(FileNotFoundError):
        if (await file.stat()).st_size < MAX_BYTES:
            return
        await file.replace(rotated(path))
        log.info("rotated MariaDB's error log", older_lines=rotated(path))
    if database.process_id:
        await database.query("FLUSH LOCAL ERROR LOGS")
