"""The node checks that a replica's server responds and that its replica threads run."""

import os
from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.timers import next_aligned, sleep_aligned
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.replica.applied import AppliedTracker
from wolfscale.replication.mariadb.replica.replica_errors import ReplicaBroken, Retries, passes
from wolfscale.replication.mariadb.replica.replica_threads import failure
from wolfscale.replication.repair.lost_rows import pass_lost_rows

log = logs.logger("wolfscale.replication.replica")

CHECK_SECONDS = 1.0
SOON_SECONDS = 0.02
SOCKET_SECONDS, SOCKET_MISSES = 1.0, 3
"""The node checks for the server's socket this often, and treats it as deleted after this many misses."""
ASK_SECONDS = 2.0
MISSES = 5
"""A server that has not responded after this many periods of `ASK_SECONDS` is considered hung."""


async def watch_replica(
    database: Database,
    tracker: AppliedTracker,
    retries: Retries,
    get_past: Callable[[ReplicaBroken], Awaitable[None]],
) -> None:
    """Watch the replica threads, retry transient errors, and have `get_past` deal with the others.

    Raises:
        ReplicaBroken: a thread stopped on an error that only a repair or a clone ends.
        DatabaseUnavailable: the server does not respond.
    """
    pause = CHECK_SECONDS
    lost_rows = logs.Repetition()
    with database.waits.on() as wait:
        while True:
            status = await database.applier.status()
            errno, message = failure(status)
            if errno == 0:
                retries.on_progress(tracker.applied_sequence)
                wait.say("")
            elif passes(status):
                wait.say(f"its replica threads stopped and are being restarted (error {errno}: {message})")
                if not await retries.retry(status, tracker.applied_sequence):
                    raise ReplicaBroken(errno, message)
            elif await pass_lost_rows(database.query, database.applier, status):
                if times := lost_rows.times(""):
                    log.warning(
                        "skipped a change of a MEMORY table whose rows were lost when MariaDB restarted",
                        reason=message,
                        times=times,
                    )
                # The next such group may follow at once.
                pause = SOON_SECONDS
            elif (stop := ReplicaBroken(errno, message)).is_own_fault:
                raise stop
            else:
                await get_past(stop)
                pause = SOON_SECONDS
            applied = tracker.applied_sequence
            await sleep_aligned(pause)
            # A replica that keeps applying is healthy, so its status need not be polled.
            while not errno and applied < tracker.applied_sequence:
                applied = tracker.applied_sequence
                retries.on_progress(applied)
                await sleep_aligned(CHECK_SECONDS)
            pause = min(2 * pause, CHECK_SECONDS)


async def watch_process(database: Database) -> None:
    """Raise an error when the server's process ends or its socket file has been deleted.

    Open connections keep working without the socket file, so the server seems healthy, while clients cannot
    log in and the node cannot change the server's role.

    Raises:
        DatabaseUnavailable: the process has ended, or the socket file is gone.
    """
    missed = 0
    while missed < SOCKET_MISSES:
        with trio.move_on_at(next_aligned(SOCKET_SECONDS)):
            await database.wait_exit()
            raise DatabaseUnavailable("its process ended by itself or was killed; the node starts it again")
        # This does not block on the disk: the path of a listening socket stays in the kernel's memory.
        missed = 0 if os.access(database.socket_path, os.F_OK) else missed + 1
    raise DatabaseUnavailable(
        f"its socket {database.socket_path} was deleted, so it accepts no connections; the node kills it "
        "and starts it again"
    )


async def watch_responses(database: Database) -> None:
    """Ping the server periodically, and raise an error when it stops responding.

    The ping uses an open connection, because a new login may wait for the lock of an account statement, and
    SHOW SLAVE STATUS may wait with the replica threads.

    Raises:
        DatabaseUnavailable: the server hangs.
    """
    waits, missed = False, 0

    async def ask() -> None:
        nonlocal waits, missed
        while True:
            with suppress(ConnectionLost, ServerError):
                async with await database.connect() as connection:
                    while True:
                        waits, missed = True, 0
                        await connection.ping()
                        waits = False
                        await sleep_aligned(ASK_SECONDS)
            waits = False
            await sleep_aligned(ASK_SECONDS)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        while missed < MISSES:
            # Count separate sleeps, because time that passes while this process is stalled says nothing about
            # the server.
            await sleep_aligned(ASK_SECONDS)
            missed += waits
        raise DatabaseUnavailable(
            f"it has not responded for {MISSES * ASK_SECONDS:.0f} s; the node kills it and starts it again"
        )
