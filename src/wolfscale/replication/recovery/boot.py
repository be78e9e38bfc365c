"""This module boots a server that may have crashed, and finds the position of its InnoDB data.

A server's own binlog cannot be trusted: after a power cut InnoDB is usually ahead of it and sometimes behind,
and a boot that trusts it comes up at a wrong position without any error. So the binlog is scanned for
evidence and deleted. The server is then started once with `--tc-heuristic-recover=ROLLBACK`, which rolls back
the transactions that waited for their ACK, logs where InnoDB's last committed group ended, and exits.
The next boot executes the DDL log, once `ddl_corrections` has corrected it.

Recovery may be killed at any point and then starts over. InnoDB's position is logged by the first boot only,
so it is written to the node record at once.

`overwrite_names` ensures that the binlog position which InnoDB reports after a crash is this server's own.
Each rollback segment stores the file and end offset of the last group committed in it, and InnoDB reports the
greatest by file name. A clone brings its donor's positions, and an adopted server those that it wrote before.
A greater name among them would hide for ever how far this server has committed.

The module also records promotions, demotions, clean stops and newly created or cloned data.
"""

import re
import time
from functools import partial

import msgspec
import trio

from wolfscale.common import logs
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.log.file_names import first_file
from wolfscale.replication.log.file_positions import newest_position
from wolfscale.replication.log.gtid_position import parse_position
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.mariadb.binlog_files import (
    BINLOG_FILES,
    REPLICATION_FILES,
    BinlogPosition,
    delete_files,
)
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.filesystem import sync_file_system
from wolfscale.replication.mariadb.par_files import restore_par_files
from wolfscale.replication.mariadb.schema import INSTALLED_SCHEMAS, SCHEMA
from wolfscale.replication.mariadb.settings import RESERVED_SERVER_ID, Boot
from wolfscale.replication.recovery.alter_leftovers import drop_alter_leftovers
from wolfscale.replication.recovery.clone_files import CLONE_DIRECTORY, discard, empty, move_in
from wolfscale.replication.recovery.ddl_corrections import correct_ddl_log, may_correct
from wolfscale.replication.recovery.decision import Position, Recovery
from wolfscale.replication.recovery.interrupted_ddl import interrupted_statements
from wolfscale.replication.recovery.node_record import (
    CheckpointedPosition,
    CleanStop,
    DataState,
    NodeRecord,
    Placed,
    PrimaryTerm,
    RecordStore,
    TailEvidence,
)
from wolfscale.replication.recovery.old_binlog import scan_tail
from wolfscale.replication.recovery.orphans import remove_orphans
from wolfscale.replication.recovery.scope import Traces, find_traces
from wolfscale.replication.recovery.unfinished_ddl import finish_ddl

log = logs.logger("wolfscale.replication.recovery")

ROLLBACK = "--tc-heuristic-recover=ROLLBACK"

_SOMETHING_TO_RECOVER = (
    "BEGIN",
    "INSERT INTO mysql.innodb_table_stats "
    "(database_name, table_name, n_rows, clustered_index_size, sum_of_other_index_sizes) "
    "VALUES ('wolfscale', 'recovery', 0, 0, 0)",
    "ROLLBACK",
    "FLUSH LOCAL ENGINE LOGS",
)

_SYNC_INNODB_LOG = (
    "BEGIN NOT ATOMIC DECLARE configured INT DEFAULT @@GLOBAL.innodb_flush_log_at_trx_commit; "
    "SET GLOBAL innodb_flush_log_at_trx_commit = 1; FLUSH LOCAL ENGINE LOGS; "
    "SET GLOBAL innodb_flush_log_at_trx_commit = configured; END"
)
"""FLUSH ENGINE LOGS syncs InnoDB's log only while `innodb_flush_log_at_trx_commit` is 1.

With any other value it only writes the log.
"""
_SYNC_SECONDS = 0.01

_LAST_BINLOG = re.compile(r"InnoDB: Last binlog file '([^']+)', position (\d+)")
ROLLBACK_SEGMENTS = 128
"""InnoDB assigns this many rollback segments round robin (MariaDB storage/innobase, `TRX_SYS_N_RSEGS`)."""


async def recover(database: Database, store: RecordStore, *, number: int = 0) -> Recovery:
    """Kill any running server, bring its data to a consistent state, and boot it as a replica.

    Afterwards the server runs read-only with its replica threads stopped, unless the result's `data` shows
    that there is no data. `decide` then finds the server's position, and `checkpoint_recovery` makes it
    durable.

    Args:
        database: the node's server.
        store: the node record.
        number: the member's number, for the reserved server id; 0 while the member has none.

    Raises:
        ServerStartFailed: the server does not start; its data may be damaged.
        OSError: the data directory or the node record cannot be written.
    """
    if store.current.swap is not None:
        await database.kill()
        await put_in_place(database, store)
    record = store.current
    if record.data is not DataState.PRESENT:
        await database.server.take_over(adopts=False)
    await database.kill()
    if record.data is not DataState.PRESENT or not await trio.to_thread.run_sync(database.server.data_exists):
        return Recovery(data=DataState.ABSENT if record.data is DataState.PRESENT else record.data)
    await trio.to_thread.run_sync(discard, database.data_directory / CLONE_DIRECTORY)
    if record.clean_stop is not None and not record.recovering:
        return await _boot_after_clean_stop(database, store, record.clean_stop, number)
    return await _recover_unclean(database, store, number)


async def _boot_after_clean_stop(
    database: Database, store: RecordStore, clean_stop: CleanStop, number: int
) -> Recovery:
    await trio.to_thread.run_sync(delete_files, database.data_directory, REPLICATION_FILES + BINLOG_FILES)
    # A kill from here on leads to a recovery; the checkpoint record has the same position as `clean_stop`.
    await store.update(clean_stop=None)
    await _boot(database, number)
    return Recovery(clean_stop=clean_stop, replicated=await database.position())


async def _recover_unclean(database: Database, store: RecordStore, number: int) -> Recovery:
    directory = database.data_directory
    first_try = not store.current.recovering
    if first_try:
        tail = await trio.to_thread.run_sync(scan_tail, directory, store.current)
        # The evidence must outlive the binlog: after a kill, recovery starts over without the binlog.
        await store.update(recovering=True, last_binlog=None, tail=tail)
    if interrupted := await trio.to_thread.run_sync(interrupted_statements, directory):
        await _add_evidence(store, interrupted=store.current.tail.interrupted | interrupted)
    last = last_binlog(await _roll_back(database, number, keep_log=not first_try))
    if not database.version:
        await database.learn_version()
    if corrects := await trio.to_thread.run_sync(may_correct, directory, database.version):
        await trio.to_thread.run_sync(restore_par_files, directory)
        await trio.to_thread.run_sync(correct_ddl_log, directory)
    if last is None and store.current.last_binlog is None and store.current.tenure is not None:
        # InnoDB logs the position only if it has something to recover. So it logs none after a clean
        # shutdown, or when a server from 11.0 on takes over an older version's data.
        await _boot(database, number)
        async with await database.connect() as connection:
            for statement in _SOMETHING_TO_RECOVER:
                await connection.query(statement)
        await database.kill()
        last = last_binlog(await _roll_back(database, number, keep_log=True))
    if last is not None and store.current.last_binlog is None:
        await store.update(last_binlog=last)
    await _boot_again(database, number)
    if corrects:
        await remove_orphans(database, store.current.tail.interrupted)
    if (boot_group := await database.binlog_position()) is not None:
        if not _was_upgrading(store.current):
            await _add_evidence(store, boot_group=str(boot_group))
        await database.query("RESET MASTER")
    if corrects:
        await finish_ddl(database, store.current.tail.interrupted, partial(_boot_again, database, number))
    traces = Traces()
    if store.current.tenure is not None:
        # The boot has redone what a power cut took from the files.
        record = store.current
        traces = await trio.to_thread.run_sync(
            find_traces, directory, record.settled_at, record.running_seconds
        )
    await drop_alter_leftovers(database, deletes_files=corrects)
    recovery = Recovery(
        last_binlog=store.current.last_binlog,
        replicated=await database.position(),
        tail=store.current.tail,
        boot_group=parse_position(store.current.tail.boot_group),
        marker_term=await database.marker_term(),
        traces=traces,
        prepared_xa=bool((await database.query("XA RECOVER")).rows),
    )
    log.info(
        "found the binlog position of InnoDB's data",
        last_binlog=recovery.last_binlog,
        replicated=recovery.replicated,
    )
    return recovery


def _was_upgrading(record: NodeRecord) -> bool:
    """Return whether the interrupted DDL was a replica's upgrade of its system tables, which runs again."""
    schemas = {table.schema for table in record.tail.interrupted_tables}
    is_own = bool(record.tail.interrupted) and record.tenure is None and record.unsettled is None
    return is_own and schemas <= INSTALLED_SCHEMAS


async def _add_evidence(store: RecordStore, **changes: object) -> None:
    await store.update(tail=msgspec.structs.replace(store.current.tail, **changes))


async def _boot_again(database: Database, number: int) -> None:
    await trio.to_thread.run_sync(delete_files, database.data_directory, BINLOG_FILES)
    await _boot(database, number)


async def _roll_back(database: Database, number: int, *, keep_log: bool) -> str:
    """Roll back the transactions that wait for an ACK, ignoring the binlog; return the error log."""
    await trio.to_thread.run_sync(delete_files, database.data_directory, REPLICATION_FILES + BINLOG_FILES)
    # This boot deletes its DDL log without executing it.
    boot = Boot(server_id=RESERVED_SERVER_ID + number, ddl_log="ddl_unused.log")
    return await database.server.start_once(boot, ROLLBACK, keep_log=keep_log)


async def _boot(database: Database, number: int) -> None:
    await database.start(Boot(server_id=RESERVED_SERVER_ID + number))


async def checkpoint_recovery(database: Database, store: RecordStore, position: Position) -> None:
    """Durably set a recovered server to the decided position, and discard the recovery's evidence.

    If the node is killed meanwhile, the next recovery finds the same position.

    Raises:
        ServerError, ConnectionLost: the server refused or is gone.
        OSError: the disk failed.
    """
    await place(database, store, position.gtid)
    if not store.current.own_names:
        await overwrite_names(database)
    await make_durable(database)
    await store.update(
        tenure=None,
        last_binlog=None,
        recovering=False,
        tail=TailEvidence(),
        unsettled=None,
        intent="",
        intent_scope=None,
        settled=CheckpointedPosition(gtid=str(position.gtid) if position.gtid else "", index=position.index),
        placed=None,
        own_names=True,
    )


async def make_durable(database: Database) -> None:
    """Make all that the server has committed survive a power cut."""
    await database.flush_engine_logs()
    await sync_file_system(database.data_directory)


async def place(database: Database, store: RecordStore, position: Gtid | None) -> None:
    """Set a server's GTID position so that the position stays known even if the server crashes meanwhile.

    The node record's `placed` stays set; the caller clears it with its next update.

    Raises:
        ServerError, ConnectionLost: the server refused or is gone.
        OSError: the node record cannot be written.
    """
    # The data must be durable before the node record claims this position.
    await make_durable(database)
    # The binlog is no longer evidence: from here on it holds only this node's own statements.
    await store.update(placed=Placed(gtid=str(position) if position else ""), recovering=True)
    await database.restore_position_table()
    await database.set_position(position)


async def move(database: Database, store: RecordStore, position: Gtid) -> None:
    """Set the GTID position from which a replica continues; its threads must be stopped.

    If this fails or is cancelled, the server is detached, and must be recovered.

    Raises:
        ServerError, ConnectionLost: the server refused or is gone.
        OSError: the record cannot be written.
    """
    with database.applier.moving():
        await place(database, store, position)
        await store.update(placed=None, recovering=False)


async def begin_primary_term(
    database: Database, store: RecordStore, term: int, committed_log: ReplicatedLog
) -> None:
    """Record durably that the server is about to become the primary of a term; call this first.

    The server's binlog is reset to a file that follows every file of every earlier primary; see `file_names`.
    The log must have committed everything that earlier primaries wrote.

    Raises:
        ServerError, ConnectionLost: the server refused or is gone.
        OSError: the node record cannot be written.
    """
    newest = newest_position(committed_log, committed_log.commit_index)
    await _reset_binlog_now(database, first_file(term, newest.file))
    end = await database.binlog_end()
    start = await database.position()
    await store.update(
        tenure=PrimaryTerm(term=term, binlog=end, start=str(start) if start else ""),
        settled_at=time.time(),
        running_seconds=0.0,
        last_binlog=None,
    )


async def _reset_binlog_now(database: Database, number: int) -> None:
    """Reset the binlog while syncing InnoDB's log, for which RESET MASTER would wait up to a second.

    One sync beforehand is not enough, since InnoDB's background threads keep writing.
    """
    done = trio.Event()

    async def sync_until_done() -> None:
        while not done.is_set():
            await database.query(_SYNC_INNODB_LOG)
            with trio.move_on_after(_SYNC_SECONDS):
                await done.wait()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(sync_until_done)
        await database.reset_binlog(number)
        done.set()


async def end_primary_term(database: Database, store: RecordStore, position: Position) -> None:
    """Record that a primary was drained at a position, with no waiting commit or open transaction.

    The server keeps running, as a replica from that position on.

    Raises:
        ServerError, ConnectionLost: the server refused or is gone.
        OSError: the disk failed.
    """
    await checkpoint_recovery(database, store, position)


async def stop_in_order(database: Database, store: RecordStore, position: Position) -> bool:
    """Shut down a replica or a drained primary cleanly, so that the next start needs no recovery.

    The replica threads must be stopped, and `position` must be where they or the drain ended.

    Returns:
        True if the server shut down cleanly; otherwise the next start runs a recovery.

    Raises:
        ServerError, ConnectionLost: the server refused or is gone.
        OSError: the disk failed.
    """
    if await database.position() != position.gtid:
        # A primary's `gtid_slave_pos` still dates from its time as a replica.
        await place(database, store, position.gtid)
    if not await database.stop():
        return False
    await sync_file_system(database.data_directory)
    gtid = str(position.gtid) if position.gtid else ""
    await store.update(
        clean_stop=CleanStop(gtid=gtid, index=position.index),
        settled=CheckpointedPosition(gtid=gtid, index=position.index),
        tenure=None,
        last_binlog=None,
        recovering=False,
        tail=TailEvidence(),
        unsettled=None,
        intent="",
        intent_scope=None,
        placed=None,
    )
    return True


async def create_data(database: Database, store: RecordStore) -> None:
    """Create the data of a cluster's first node, either empty or from a restored backup.

    Raises:
        DataDirectoryUnusable: the data directory cannot be created.
        OSError: the node record cannot be written.
    """
    restored = store.current.data is DataState.RESTORED
    if not restored:
        await store.update(data=DataState.UNFINISHED)
    await database.server.create_data(restored=restored)
    await store.update(**fresh_data())


async def put_in_place(database: Database, store: RecordStore) -> None:
    """Replace the old data with a complete clone, resuming an interrupted swap; no server may be running.

    Raises:
        OSError: the disk failed; the node record shows how far the swap got.
    """
    swap = store.current.swap
    assert swap is not None
    directory = database.data_directory
    target = directory / CLONE_DIRECTORY
    if not swap.emptied:
        await trio.to_thread.run_sync(empty, directory, target)
        swap = msgspec.structs.replace(swap, emptied=True)
        await store.update(swap=swap)
    await trio.to_thread.run_sync(lambda: move_in(directory, target, database.server.owner))
    donors = tuple(concern for concern in store.current.concerns if concern.is_clone)
    await store.update(**fresh_data(swap.settled) | {"concerns": donors})


def fresh_data(checkpointed: CheckpointedPosition | None = None) -> dict[str, object]:
    """Return the node record's fields for data that was just created or cloned and has no history."""
    empty = NodeRecord(data=DataState.PRESENT, settled=checkpointed or CheckpointedPosition())
    return {name: getattr(empty, name) for name in NodeRecord.__struct_fields__}


def last_binlog(text: str) -> BinlogPosition | None:
    """Return the first "Last binlog file" position that InnoDB wrote to an error log, if any."""
    found = _LAST_BINLOG.search(text)
    if found is None:
        return None
    return BinlogPosition(file=found[1].rpartition("/")[2], offset=int(found[2]))


async def overwrite_names(database: Database) -> None:
    """Commit in every rollback segment to overwrite its binlog position, leaving the data unchanged.

    The server must be a replica with stopped threads. Its binlog is reset afterwards.

    Raises:
        ServerError, ConnectionLost: the server refused or is gone.
    """
    # Commit twice for each segment, since the server's own transactions take segments meanwhile.
    async with await database.connect() as connection:
        await connection.query(f"DELETE FROM {SCHEMA}.term WHERE id = 0")
        await connection.query(
            f"BEGIN NOT ATOMIC FOR turn IN 1..{ROLLBACK_SEGMENTS} DO "
            f"INSERT INTO {SCHEMA}.term VALUES (0, 0, '', NOW(6)); "
            f"DELETE FROM {SCHEMA}.term WHERE id = 0; "
            "END FOR; END"
        )
    await database.reset_binlog()
