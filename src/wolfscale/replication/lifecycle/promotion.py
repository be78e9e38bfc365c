"""Promotion makes a caught-up replica the primary of a term, and a drain prepares a primary for demotion.

MariaDB's behaviour (see MARIADB.md) dictates each step and their order; no step can be left out or moved.
"""

import math
from collections.abc import Awaitable, Callable, Set
from functools import partial

import trio

from wolfscale.common import logs
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.capture.capture import Capture
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.mariadb.client_sessions import ClientSession, OpenTransaction
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.incident import INCIDENT
from wolfscale.replication.mariadb.lock_waits import LockHolder, named_lock_holders
from wolfscale.replication.recovery.boot import begin_primary_term
from wolfscale.replication.recovery.node_record import RecordStore

log = logs.logger("wolfscale.replication.promotion")

DRAIN_RETRY_SECONDS = 0.05
OPEN_TRANSACTIONS_RETRY_SECONDS = 0.125
"""The drain polls for open transactions no more often than this, or it would see some that ended long ago.

InnoDB responds from a cache until it has not been queried for 0.1 s (CACHE_MIN_IDLE_TIME_US, trx0i_s.cc).
"""
OPEN_TRANSACTIONS_SECONDS = 5.0
"""A switchover gives open transactions this long to finish."""
NAMED_LOCKS_SECONDS = 0.5
"""After open transactions have finished, a switchover waits this long for each holder of a named lock.

A named lock ends with its connection. Most are held for milliseconds, but some for as long as a program runs.
"""
ANNOUNCED_SECONDS = 0.25
"""A drain waits this long after its announcement before it counts transactions or kills idle sessions.

A proxy that has not yet received the announcement could begin a transaction, or send a statement and never
learn its outcome.
"""
STATEMENT_SECONDS = 1.0
"""A statement that is running when writes are stopped has this long to finish."""
FILE_SECONDS = 5.0
"""An interrupted LOAD DATA LOCAL has this long to read the rest of its file, which precedes its rollback."""


async def become_primary(
    database: Database,
    records: RecordStore,
    committed_log: ReplicatedLog,
    *,
    term: int,
    node: str,
    start_capture: Callable[[Gtid | None], Capture],
) -> Capture:
    """Promote a replica that has applied all earlier terms to a primary whose binlog is captured.

    Args:
        database: the server, which has applied the whole log and is detached.
        records: the node's record, to which the term is written before the server changes its role.
        committed_log: the node's log.
        term: the Raft term, which becomes the server id.
        node: this node's name, for the heartbeat row.
        start_capture: starts the capture task from a position and returns it.

    Returns:
        The capture, which is connected and has acknowledged the heartbeat row; the server is writable.

    Raises:
        ServerError: MariaDB refused a step.
    """
    position = await database.position()
    # From here on the data can only be trusted after a recovery.
    await begin_primary_term(database, records, term, committed_log)
    await database.set_server_id(term)
    await database.enable_semi_sync()
    capture = start_capture(position)
    connection_id = await capture.wait_registered()
    # A capture of an earlier term counts as a semi-sync client until its next heartbeat, so this capture's
    # thread must be identified by its connection id.
    while not await database.is_semi_sync_client(connection_id):
        await trio.sleep(DRAIN_RETRY_SECONDS / 10)
    await _end_sessions_past_proxies(database)
    await database.write_marker(term, node)
    if records.current.owes_incident:
        async with await database.connect() as connection:
            await connection.query(INCIDENT)
        await records.update(owes_incident=False)
    await database.set_read_only(False)
    return capture


async def no_uploads() -> int:
    """Report no uploads in progress, as the default for a primary without proxies."""
    return 0


async def no_own_writes() -> None:
    """Do nothing, as the default for a node that has no writes of its own to finish."""


async def end_transactions(database: Database, max_seconds: float = math.inf) -> set[OpenTransaction]:
    """Wait for open transactions and short-lived named locks to end, while proxies begin no new ones.

    All other statements still run, because a client may need them on another connection before it can finish
    its transaction.

    Returns:
        The transactions that have not ended in time.

    Raises:
        ServerError: MariaDB refused a query.
    """
    await trio.sleep(ANNOUNCED_SECONDS)
    remaining = await database.sessions.open_transactions()
    deadline = trio.current_time() + min(OPEN_TRANSACTIONS_SECONDS, max_seconds)
    with trio.move_on_at(deadline):
        while remaining:
            await trio.sleep(OPEN_TRANSACTIONS_RETRY_SECONDS)
            remaining &= await database.sessions.open_transactions()
    seen: set[LockHolder] = set()
    with trio.move_on_at(deadline + NAMED_LOCKS_SECONDS) as scope:
        while holders := await named_lock_holders(database.query):
            if holders - seen:  # the sessions that have queued for a lock get it in turn
                seen |= holders
                scope.deadline = min(trio.current_time(), deadline) + NAMED_LOCKS_SECONDS
            await trio.sleep(DRAIN_RETRY_SECONDS)
    return remaining


async def drain(
    database: Database,
    capture: Capture,
    count_unrepeatable: Callable[[], Awaitable[int]] = no_uploads,
    finish_own_writes: Callable[[], Awaitable[None]] = no_own_writes,
    overdue: Set[OpenTransaction] = frozenset(),
) -> Gtid | None:
    """Stop writes, let running work finish, and return the primary's final position.

    Open transactions, and statements that proxies cannot resend to another leader, get
    `OPEN_TRANSACTIONS_SECONDS`. Running statements then get `STATEMENT_SECONDS` before they are interrupted.
    Finally sessions are killed, idle ones too, since read_only does not stop an account with all privileges.
    A statement that a KILL would harm is waited for, as is a commit.

    Args:
        database: the primary.
        capture: the primary's binlog capture.
        count_unrepeatable: returns the number of statements that proxies cannot resend: long ones that they
            are still forwarding, and ones that may have partly committed, such as procedure calls.
        finish_own_writes: ends the node's own writes; by then no client's lock blocks them any more.
        overdue: the transactions that the drain no longer waits for.

    Raises:
        ServerError: MariaDB refused a step.
    """
    # Events may belong to accounts that read_only does not stop. Those that run get time to finish.
    await database.events.set_scheduler(False)
    # Proxies that know of the drain begin nothing new here, so the number of open transactions can only fall.
    await trio.sleep(ANNOUNCED_SECONDS)
    with trio.move_on_after(OPEN_TRANSACTIONS_SECONDS):
        while await database.sessions.open_transactions() - overdue or await count_unrepeatable():
            await trio.sleep(OPEN_TRANSACTIONS_RETRY_SECONDS)
    await _end_statements(database)
    await _stop_writes(database)
    await _end_present_sessions(database)
    await finish_own_writes()
    while True:
        written = await database.binlog_position()
        if written is None or capture.acknowledged == written:
            return written
        await capture.changes.wait_until(partial(_has_acknowledged, capture, written.sequence))


async def _end_statements(database: Database) -> None:
    """Let running statements finish, and interrupt those that take too long.

    An interrupted statement returns an error, so a proxy can run it elsewhere. If its connection were killed
    instead, the statement's outcome would be unknown.
    """
    await _until_idle(database)
    sessions = await _running(database)
    if sessions:
        spared = await database.sessions.interrupt_harmlessly({session.connection_id for session in sessions})
        await _until_idle(database)
        interrupted = {session.connection_id for session in sessions if not session.sending} - spared
        with trio.move_on_after(FILE_SECONDS):
            while interrupted & {session.connection_id for session in await _running(database)}:
                await trio.sleep(DRAIN_RETRY_SECONDS)
        while any(session.rolling_back for session in await database.sessions.present()):
            await trio.sleep(DRAIN_RETRY_SECONDS)
        await trio.sleep(ANNOUNCED_SECONDS)  # proxies check whether something was committed


async def _until_idle(database: Database) -> None:
    """Wait until no client statement is running, for at most `STATEMENT_SECONDS`."""
    with trio.move_on_after(STATEMENT_SECONDS):
        while await _running(database):
            await trio.sleep(DRAIN_RETRY_SECONDS)


async def _running(database: Database) -> list[ClientSession]:
    """Return the client sessions that are executing a statement and are not committing."""
    return [
        session for session in await database.sessions.present() if not (session.idle or session.committing)
    ]


def _has_acknowledged(capture: Capture, sequence: int) -> bool:
    return capture.acknowledged is not None and capture.acknowledged.sequence >= sequence


async def _stop_writes(database: Database) -> None:
    """Turn read_only on, and kill the sessions whose locks it would wait for.

    A pending read_only can deadlock with a statement that it blocks, hence the short lock wait and the retry.
    Sessions that hold LOCK TABLES or FLUSH TABLES WITH READ LOCK have no open transaction. If such a session
    is not idle (a dump), it is killed after `STATEMENT_SECONDS`, and the statements that wait for its lock
    continue.
    """
    deadline = trio.current_time() + STATEMENT_SECONDS
    while True:
        try:
            await database.set_read_only(True)
            return
        except ServerError as error:
            if error.errno != Errno.LOCK_WAIT_TIMEOUT:
                raise
        log.info("killing the sessions whose open transactions or locks block SET GLOBAL read_only")
        await database.sessions.kill_with_open_transactions()
        overdue = trio.current_time() > deadline
        present = await database.sessions.present()
        due = {each.connection_id for each in present if each.idle or (overdue and not each.waiting)}
        await database.sessions.interrupt_harmlessly(due, connection=True)


async def _end_sessions_past_proxies(database: Database) -> None:
    """Kill the direct sessions that could still write under the server id from before the promotion.

    A session copies the server id when it begins. A proxy opens a new session for writes, but a client on the
    server's own socket may keep an older one, and its writes would count as divergence. A session that runs a
    long statement (a dump) is left alone.
    """
    sessions = [session for session in await database.sessions.present() if session.past_proxies]
    await _end_sessions(database, sessions, running_too=False)


async def _end_present_sessions(database: Database) -> None:
    """Kill all current client sessions; proxies open no new ones for writes on a draining server."""
    await _end_sessions(database, await database.sessions.present(), running_too=True)


async def _end_sessions(database: Database, sessions: list[ClientSession], *, running_too: bool) -> None:
    """Kill each of these sessions as soon as it is idle.

    Args:
        database: the sessions' server.
        sessions: the sessions, in their current state.
        running_too: whether to also kill sessions that still run a statement after `STATEMENT_SECONDS`,
            unless that does harm; otherwise those are left alone.
    """
    numbers = {session.connection_id for session in sessions}
    deadline = trio.current_time() + STATEMENT_SECONDS
    while sessions:
        overdue = trio.current_time() > deadline
        due = {session.connection_id for session in sessions if session.idle or (running_too and overdue)}
        await database.sessions.interrupt_harmlessly(due, connection=True)
        if overdue and not running_too:
            return
        await trio.sleep(DRAIN_RETRY_SECONDS)
        sessions = [
            session for session in await database.sessions.present() if session.connection_id in numbers
        ]
