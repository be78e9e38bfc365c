"""Makes a caught-up replica the primary of a term, and drains a primary so that it can stop being one.

The order of the steps is the design's ("The life of a node's MariaDB", steps 4 and 5), and each has
its reason in what MariaDB does; none can be left out or moved.
"""

from collections.abc import Awaitable, Callable, Set
from functools import partial

import trio

from wolfscale import logs
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.capture.capture import Capture
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.mariadb.client_sessions import ClientSession, OpenTransaction
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.lock_waits import are_named_locks_held
from wolfscale.replication.recovery.boot import begin_tenure
from wolfscale.replication.recovery.node_record import RecordStore

log = logs.logger("wolfscale.replication.promotion")

DRAIN_RETRY_SECONDS = 0.05
OPEN_TRANSACTIONS_RETRY_SECONDS = 0.125
"""InnoDB answers from a cache until nobody has asked for 0.1 s (CACHE_MIN_IDLE_TIME_US, trx0i_s.cc): whoever
asks more often sees transactions that have long ended."""
OPEN_TRANSACTIONS_SECONDS = 5.0
"""How long a planned hand-over lets open transactions end by themselves."""
NAMED_LOCKS_SECONDS = 0.5
"""How long sessions may then still hold named locks, which end with their connection. Most are held for
milliseconds, and some for as long as a program runs."""
ANNOUNCED_SECONDS = 0.25
"""How long ago the end must have been announced before open transactions are counted and idle sessions end:
a proxy that has not heard of it could begin one, or send a statement and never learn what became of it."""
STATEMENT_SECONDS = 1.0
"""How long a statement that runs when writes are stopped may still take."""
FILE_SECONDS = 5.0
"""How long the rest of a file may take, which an interrupted LOAD DATA LOCAL reads before it is undone."""


async def become_primary(
    database: Database,
    records: RecordStore,
    committed_log: ReplicatedLog,
    *,
    term: int,
    node: str,
    start_capture: Callable[[Gtid | None], Capture],
) -> Capture:
    """Turn a replica that has applied everything before the term into a capturing primary.

    Args:
        database: the server; its replica threads have applied all that the log holds.
        records: the node's record, which knows of the tenure before the server does.
        committed_log: the node's log.
        term: the Raft term; it becomes the server id.
        node: name of this node, for the marker row.
        start_capture: starts the capture task from a position and returns it.

    Returns:
        The capture, connected and acknowledged by the marker row; the server is writable.

    Raises:
        ServerError: MariaDB refused a step.
    """
    await database.replica.stop()
    await database.replica.reset()
    position = await database.position()
    # From here on the data can only be trusted after a recovery.
    await begin_tenure(database, records, term, committed_log)
    await database.set_server_id(term)
    await database.enable_semi_sync()
    capture = start_capture(position)
    connection_id = await capture.wait_registered()
    # A capture of an earlier tenure counts as a client until its next heartbeat, so this one's thread
    # must be seen by its id.
    while not await database.is_semi_sync_client(connection_id):
        await trio.sleep(DRAIN_RETRY_SECONDS / 10)
    await _end_sessions_past_proxies(database)
    await database.write_marker(term, node)
    await database.events.enable()
    await database.set_read_only(False)
    return capture


async def no_uploads() -> int:
    """There are no proxies."""
    return 0


async def no_own_writes() -> None:
    """The node writes nothing itself."""


async def end_transactions(database: Database) -> set[OpenTransaction]:
    """Let the transactions end that are open, and short named locks, while proxies let no new ones begin.

    All other statements still run: a client may need them on another connection before it can end its
    transaction on this one.

    Returns:
        Those that have not ended in time.

    Raises:
        ServerError: MariaDB refused a query.
    """
    await trio.sleep(ANNOUNCED_SECONDS)
    remaining = await database.sessions.open_transactions()
    with trio.move_on_after(OPEN_TRANSACTIONS_SECONDS):
        while remaining:
            await trio.sleep(OPEN_TRANSACTIONS_RETRY_SECONDS)
            remaining &= await database.sessions.open_transactions()
    with trio.move_on_after(NAMED_LOCKS_SECONDS):
        while await are_named_locks_held(database.query):
            await trio.sleep(DRAIN_RETRY_SECONDS)
    return remaining


async def drain(
    database: Database,
    capture: Capture,
    count_unrepeatable: Callable[[], Awaitable[int]] = no_uploads,
    finish_own_writes: Callable[[], Awaitable[None]] = no_own_writes,
    overdue: Set[OpenTransaction] = frozenset(),
) -> Gtid | None:
    """Stop writes, let what is in flight end, and return the position where the primary stopped.

    Open transactions, and what proxies cannot send again to another leader, get `OPEN_TRANSACTIONS_SECONDS`,
    running statements `STATEMENT_SECONDS` after that before they are interrupted. Then sessions are killed,
    idle ones too, since read_only does not stop an account with all privileges. Never is one killed that
    waits for its acknowledgement: KILL would commit it without a quorum.

    Args:
        database: the primary.
        capture: its capture.
        count_unrepeatable: how many statements proxies cannot send again: long ones that they are passing on,
            and such as may have committed a part, like procedures.
        finish_own_writes: has the node write nothing more; what waits for a client's lock goes on by then.
        overdue: transactions that have had their time.

    Raises:
        ServerError: MariaDB refused a step.
    """
    # Proxies that have heard of the end begin nothing new here, so that open transactions can only get fewer.
    await trio.sleep(ANNOUNCED_SECONDS)
    with trio.move_on_after(OPEN_TRANSACTIONS_SECONDS):
        while await database.sessions.open_transactions() - overdue or await count_unrepeatable():
            await trio.sleep(OPEN_TRANSACTIONS_RETRY_SECONDS)
    await _end_statements(database)
    # Events may belong to accounts that read_only does not stop.
    await database.events.set_scheduler(False)
    await _stop_writes(database)
    await _end_present_sessions(database)
    await finish_own_writes()
    while True:
        written = await database.binlog_position()
        if written is None or capture.acknowledged == written:
            return written
        await capture.changes.wait_until(partial(_has_acknowledged, capture, written.sequence))


async def _end_statements(database: Database) -> None:
    """Let running statements end, and interrupt those that take long.

    Their clients hear of that, and proxies can run them elsewhere. Of a connection that is ended nobody knows
    what became of its statement.
    """
    await _until_idle(database)
    sessions = await _running(database)
    for session in sessions:
        await database.sessions.kill_query(session.connection_id)
    if sessions:
        await _until_idle(database)
        interrupted = {session.connection_id for session in sessions if not session.sending}
        with trio.move_on_after(FILE_SECONDS):
            while interrupted & {session.connection_id for session in await _running(database)}:
                await trio.sleep(DRAIN_RETRY_SECONDS)
        while any(session.rolling_back for session in await database.sessions.present()):
            await trio.sleep(DRAIN_RETRY_SECONDS)
        await trio.sleep(ANNOUNCED_SECONDS)  # proxies ask whether something was committed


async def _until_idle(database: Database) -> None:
    """Wait `STATEMENT_SECONDS` at most."""
    with trio.move_on_after(STATEMENT_SECONDS):
        while await _running(database):
            await trio.sleep(DRAIN_RETRY_SECONDS)


async def _running(database: Database) -> list[ClientSession]:
    """Sessions that execute something, and do not commit."""
    return [
        session for session in await database.sessions.present() if not (session.idle or session.committing)
    ]


def _has_acknowledged(capture: Capture, sequence: int) -> bool:
    return capture.acknowledged is not None and capture.acknowledged.sequence >= sequence


async def _stop_writes(database: Database) -> None:
    """Turn read_only on, past sessions whose locks it would wait for.

    A pending read_only can deadlock with a statement that it holds back, hence the short wait for locks and
    the retry. LOCK TABLES and FLUSH TABLES WITH READ LOCK belong to sessions that have no open transaction.
    One that is not idle (a dump) is ended after `STATEMENT_SECONDS`; what waits for its lock goes on then.
    """
    patience = trio.current_time() + STATEMENT_SECONDS
    while True:
        try:
            await database.set_read_only(True)
            return
        except ServerError as error:
            if error.errno != Errno.LOCK_WAIT_TIMEOUT:
                raise
        log.info("read_only waits behind open transactions or locks: ending their sessions")
        await database.sessions.kill_with_open_transactions()
        overdue = trio.current_time() > patience
        for session in await database.sessions.present():
            if session.idle or (overdue and not session.committing and not session.waiting):
                await database.sessions.kill(session.connection_id)


async def _end_sessions_past_proxies(database: Database) -> None:
    """End the sessions that are there now and could write under the server id that they began with.

    A session copies the server's id when it begins. A proxy opens a new one for writes; whoever comes by the
    server's own socket may go on with one of before, and what it wrote would be taken for divergence. One
    that runs a statement for long (a dump) is let be.
    """
    sessions = [session for session in await database.sessions.present() if session.past_proxies]
    await _end_sessions(database, sessions, running_too=False)


async def _end_present_sessions(database: Database) -> None:
    """End the sessions that are there now; proxies open none for writes on a server that says it drains."""
    await _end_sessions(database, await database.sessions.present(), running_too=True)


async def _end_sessions(database: Database, sessions: list[ClientSession], *, running_too: bool) -> None:
    """End sessions as soon as they are idle.

    Args:
        database: theirs.
        sessions: as they are now.
        running_too: end those too that still run a statement after `STATEMENT_SECONDS`, but do not commit;
            otherwise they are left alone then.
    """
    numbers = {session.connection_id for session in sessions}
    patience = trio.current_time() + STATEMENT_SECONDS
    while sessions:
        overdue = trio.current_time() > patience
        for session in sessions:
            if session.idle or (running_too and overdue and not session.committing):
                await database.sessions.kill(session.connection_id)
        if overdue and not running_too:
            return
        await trio.sleep(DRAIN_RETRY_SECONDS)
        sessions = [
            session for session in await database.sessions.present() if session.connection_id in numbers
        ]
