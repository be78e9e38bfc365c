"""A server without networking runs on restored data, and applies the log as a member's follower does."""

import secrets
from collections.abc import AsyncIterator, Collection, Iterator, Sequence
from contextlib import asynccontextmanager, closing
from dataclasses import replace
from pathlib import Path
from typing import Final

import trio

from wolfscale.backup.errors import BackupError, RestoreRefused, first_error
from wolfscale.backup.format import Header, Zone
from wolfscale.backup.server_settings import as_arguments, is_same_zone, read_zone, zone_file
from wolfscale.backup.window import LogWindow
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.binlog_server.barriers import BinlogServerBarriers
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.context import FollowerContext
from wolfscale.replication.lifecycle.follower import Follower
from wolfscale.replication.lifecycle.global_settings import GlobalSettings
from wolfscale.replication.mariadb.binlog_files import BINLOG_FILES, REPLICATION_FILES, delete_files
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.filesystem import has_room
from wolfscale.replication.mariadb.replica.applied import AppliedTracker
from wolfscale.replication.mariadb.replica.replica_errors import Retries
from wolfscale.replication.mariadb.schema import MARKER_TABLE, SCHEMA
from wolfscale.replication.mariadb.server.data_directory import password_hash
from wolfscale.replication.mariadb.server.managed import ManagedServer
from wolfscale.replication.mariadb.server.process import Account, LogTail, excerpt
from wolfscale.replication.mariadb.settings import Durability
from wolfscale.replication.members.notice import Cause
from wolfscale.replication.recovery.boot import checkpoint_recovery, make_durable, recover
from wolfscale.replication.recovery.clone_files import begin, discard
from wolfscale.replication.recovery.decision import Position
from wolfscale.replication.recovery.durable_ddl_marker import DurableDdlMarker
from wolfscale.replication.recovery.marked_sessions import MarkedSessions
from wolfscale.replication.recovery.node_record import RECORD_FILE, DataState, NodeRecord, RecordStore
from wolfscale.replication.recovery.system_tables import upgrade_tables

ERROR_LOG: Final = "replay.err"
_OWN_DIRECTORY: Final = "restore"
_INIT_FILE: Final = "init.sql"
_ZONE_FILE: Final = "time-zone"
_BINLOG_SERVER_USER: Final = "wolfscale_feed"


class LogApplier:
    """An applier has a server apply the entries that are added to its log.

    Attributes:
        log: the entries around the server's position.
        binlog_server: the binlog server from which the server replicates.
    """

    def __init__(self, log: LogWindow, binlog_server: BinlogServer, tracker: AppliedTracker) -> None:
        self.log = log
        self.binlog_server = binlog_server
        self._tracker = tracker

    async def wait_for_room(self) -> None:
        """Wait until the log has room for more entries."""
        await self._tracker.changes.wait_until(lambda: self.log.slide(self._tracker.applied_sequence))

    async def add_all(self, batches: Iterator[list[bytes]]) -> None:
        """Add the entries of an iterator whose calls block."""
        while (entries := await trio.to_thread.run_sync(lambda: next(batches, None))) is not None:
            self.log.propose(entries)
            await self.wait_for_room()

    async def wait_applied(self, sequence: int) -> None:
        """Wait until the server has applied a transaction, without the demand that stops their joining."""
        await self._tracker.changes.wait_until(lambda: self._tracker.applied_sequence >= sequence)


class _Unsettled:
    """A restore that is interrupted starts over, so no group needs a marker or a checkpoint."""

    def __init__(self, database: Database) -> None:
        self._database = database

    async def before_non_transactional(self, gtid: Gtid, index: int) -> None:
        del gtid, index
        await trio.lowlevel.checkpoint()

    async def after_non_transactional(self, gtid: Gtid, index: int) -> None:
        del index
        await self._database.replica.wait_applied(gtid.sequence)


class RestoredServer:
    """A restored server has the settings and the nodes' account of the backup, and never runs an event.

    Attributes:
        database: the server.
        misfits: the tables that changes of the log have not fitted; an empty name stands for any.
        unsafe: the tables in which DDL of the log may have had another result than in the cluster.
    """

    def __init__(self, server: ManagedServer, database: Database, records: RecordStore) -> None:
        self.database = database
        self._server = server
        self.misfits: set[str] = set()
        self.unsafe: set[str] = set()
        self._records = records
        marked_sessions = MarkedSessions(database, DurableDdlMarker(records))
        self._settings = GlobalSettings(database, marked_sessions, keeps_buffer_pool=True)

    @classmethod
    @asynccontextmanager
    async def running(
        cls, like: ManagedServer, data: Path, header: Header, *, apply_threads: int
    ) -> AsyncIterator[RestoredServer]:
        """Recover prepared data as a clone is recovered, and yield its server, which is killed afterwards.

        Args:
            like: the server whose program, options and directory are used; it does not run.
            data: the data.
            header: the header of the data's backup.
            apply_threads: the number of worker threads that may apply the log.

        Raises:
            RestoreRefused: the server does not take the backup's time zone.
            WolfScaleError, OSError: the server does not start on the data or ends, or the disk fails.
        """
        server = _server_on(data, like, header)
        own = server.run_directory / _OWN_DIRECTORY
        database = Database(server, apply_threads=apply_threads)
        records = RecordStore(own / RECORD_FILE, NodeRecord(data=DataState.PRESENT))
        try:
            async with _naming_causes(server):
                await trio.to_thread.run_sync(_make_files, own, server.account, header)
                await recover(database, records)
                if header.settings is not None:
                    await _check_zone(database, header.settings.zone)
                yield cls(server, database, records)
        finally:
            with trio.CancelScope(shield=True):
                await database.kill()
                await trio.to_thread.run_sync(discard, own)

    async def stop(self) -> None:
        """Shut the server down, and delete its binlog and what it knows of its source."""
        await make_durable(self.database)
        await self.database.stop()
        files = REPLICATION_FILES + BINLOG_FILES
        await trio.to_thread.run_sync(delete_files, self.database.data_directory, files)

    async def edit(self, statements: Sequence[str]) -> None:
        """Run statements on the data of the stopped server; see `ManagedServer.edit_data`."""
        await self._server.edit_data(self._server.data_directory, statements)

    async def heartbeat_time(self) -> bytes | None:
        """Return the heartbeat row's time as a row event encodes it: the seconds, then their fraction."""
        value = await self.database.value(f"SELECT UNIX_TIMESTAMP(at) FROM {SCHEMA}.{MARKER_TABLE}")
        if value is None:
            return None
        seconds, _, fraction = value.partition(".")
        return int(seconds).to_bytes(4, "big") + int(fraction).to_bytes(3, "big")

    @asynccontextmanager
    async def following(self, position: Gtid) -> AsyncIterator[LogApplier]:
        """Yield an applier of what follows the data's last transaction.

        Raises:
            ReplicaBroken, WolfScaleError, OSError: the server has failed; raised in an exception group.
        """
        database = self.database
        await checkpoint_recovery(database, self._records, Position(gtid=position))
        await upgrade_tables(database)
        with closing(LogWindow(database.data_directory, position)) as log:
            context = self._context(log)
            follower = Follower(context)
            tracker = await follower.new_tracker()
            async with database.applier.running(), trio.open_nursery() as nursery:
                await nursery.start(context.binlog_server.run)
                await follower.attach()
                async with follower.running(tracker):
                    yield LogApplier(log, context.binlog_server, tracker)
                await database.applier.detach()
                await follower.row_searches.drop_used_indexes()
                nursery.cancel_scope.cancel()

    def _context(self, log: LogWindow) -> FollowerContext:
        database, login = self.database, Account(user=_BINLOG_SERVER_USER, password=secrets.token_hex(16))
        barriers = BinlogServerBarriers(database.data_directory)
        barriers.checkpoint_by(_Unsettled(database))
        return FollowerContext(
            database=database,
            log=log,
            records=self._records,
            binlog_server=BinlogServer(
                log,
                user=login.user,
                password=login.password,
                before_non_transactional=barriers.before_non_transactional,
                after_non_transactional=barriers.after_non_transactional,
            ),
            binlog_server_login=login,
            barriers=barriers,
            settings=self._settings,
            retries=Retries(database),
            report=self._note_misfit,
        )

    async def _note_misfit(self, cause: Cause, tables: Collection[TableName] | None, _sequence: int) -> None:
        found = self.unsafe if cause is Cause.UNSAFE_DDL else self.misfits
        found.update([""] if tables is None else (str(each) if each.schema else "" for each in tables))
        await trio.lowlevel.checkpoint()


async def _check_zone(database: Database, wanted: Zone) -> None:
    async with await database.connect() as connection:
        zone = await read_zone(connection)
    if not is_same_zone(zone, wanted):
        raise RestoreRefused(
            f"{database.server.program} ignores the backup's time zone: give this machine that zone"
        )


@asynccontextmanager
async def _naming_causes(server: ManagedServer) -> AsyncIterator[None]:
    """Name a server that is gone, and a full disk; the error log is quoted, since a drill removes it."""
    tail = LogTail(server.error_log)
    try:
        yield
    except Exception as raised:
        error = first_error(raised)
        if isinstance(error, ConnectionLost | DatabaseUnavailable):
            raise BackupError(
                "MariaDB has exited while it ran on the restored data. If `dmesg` shows that memory ran "
                f"out, try again with a smaller buffer pool. Its error log says:\n{excerpt(tail.read())}"
            ) from raised
        place = server.data_directory.parent
        if isinstance(error, ServerError | OSError) and not await has_room(place):
            raise BackupError(
                f"the disk of {place} was full, or nearly so ({error}): make room, and try again"
            ) from raised
        raise


def _server_on(data: Path, like: ManagedServer, header: Header) -> ManagedServer:
    settings, options = header.settings, like.options
    own = (like.run_directory / _OWN_DIRECTORY).absolute()
    extra = (
        *options.extra,
        *as_arguments(settings.options if settings else {}),
        f"--init-file={own / _INIT_FILE}",
    )
    return ManagedServer(
        like.directory,
        account=Account(user=header.node_account, password=secrets.token_hex(16)),
        options=replace(options, durability=Durability.WAL, port=None, extra=extra),
        program=like.program,
        owner=like.owner,
        data_directory=data,
        log_name=ERROR_LOG,
        variables={"TZ": f":{own / _ZONE_FILE}"} if settings else None,
    )


def _make_files(own: Path, account: Account, header: Header) -> None:
    """Write what the server reads at its start.

    The password is set then, since the recovery must come before any other start (MARIADB.md, 16.10).
    """
    begin(own)
    password = f"IDENTIFIED VIA mysql_native_password USING {literal(password_hash(account))}"
    statements = (
        "SET sql_log_bin = 0, GLOBAL strict_password_validation = OFF;",
        f"ALTER USER {identifier(account.user)}@localhost {password};",
    )
    (own / _INIT_FILE).write_text("".join(f"{each}\n" for each in statements))
    if header.settings is not None:
        (own / _ZONE_FILE).write_bytes(zone_file(header.settings.zone))
    # The server may run as another user, and owns the directory above.
    for path in (own, *own.iterdir()):
        path.chmod(0o755)
