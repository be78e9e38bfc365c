"""This module restores a backup and the log after it, for a drill or for the first node of a new cluster."""

from collections.abc import AsyncIterator, Callable, Generator, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final, Protocol

import trio

from wolfscale.backup import sequences
from wolfscale.backup.errors import ArchiveUnusable, LogBroken, RestoreRefused, first_error
from wolfscale.backup.format import Header
from wolfscale.backup.joining import JoinedReader
from wolfscale.backup.reader import BackupReader
from wolfscale.backup.restored_server import RestoredServer
from wolfscale.backup.selection import Selection, Until
from wolfscale.backup.surprises import surprises
from wolfscale.backup.times import shown_time
from wolfscale.common import logs
from wolfscale.host.durability import sync_directory
from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier
from wolfscale.mysql.mariadb_versions import is_newer, series_name
from wolfscale.replication.log.event_history import EventHistory
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.event_record import FORGET_MARK, EventRecord
from wolfscale.replication.mariadb.filesystem import has_room, sync_file_system_now
from wolfscale.replication.mariadb.incident import LAST_RESORT
from wolfscale.replication.mariadb.replica.replica_errors import ReplicaBroken
from wolfscale.replication.mariadb.schema import (
    GLOBAL_SETTINGS,
    KNOWN_EVENTS,
    MARKER_TABLE,
    SCHEMA,
    own_account_statements,
)
from wolfscale.replication.mariadb.server.data_directory import password_hash
from wolfscale.replication.mariadb.server.managed import ManagedServer, find_program
from wolfscale.replication.mariadb.server.process import program_version
from wolfscale.replication.members.backups import UNSAFE_DDL
from wolfscale.replication.recovery.backup_programs import beside, cannot_unpack, prepare_copy, unpacking
from wolfscale.replication.recovery.clone_files import CLONE_DIRECTORY, begin, discard, finish, move_in
from wolfscale.replication.recovery.system_tables import mark_tables

_log = logs.logger("wolfscale.backup.restore")

UNFINISHED: Final = "mysql.new"
"""A restore builds the data in this directory, next to the data directory, replacing whatever is there."""
PROGRESS_SECONDS: Final = 0.5

_FORGET_POSITIONS: Final = (
    "BEGIN NOT ATOMIC FOR t IN (SELECT table_name AS name FROM information_schema.tables "
    "WHERE table_schema = 'mysql' AND table_name LIKE 'gtid\\_slave\\_pos%') "
    "DO EXECUTE IMMEDIATE CONCAT('DELETE FROM mysql.`', t.name, '`'); END FOR; END;"
)
"""This statement clears the replication position, which a server keeps in one table or in one per engine."""
_DISABLE_EVENTS: Final = (
    f"DELETE FROM {SCHEMA}.enabled_event;",
    f"UPDATE {SCHEMA}.known_event SET is_doubtful = FALSE;",
    "UPDATE mysql.event SET status = 'DISABLED', created = created;",
)


class Observer(Protocol):
    """An observer follows the steps of a restore."""

    def step(self, what: str) -> None:
        """Note that a step begins."""

    def progress(self, done: int, total: int) -> None:
        """Note how many bytes of the step are done; a total of 0 is unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Log:
    """A log is the part of an archive that follows a backup.

    Attributes:
        files: the archive's files in order; getting the next may block.
        size: their total size.
        reaches: the sequence number up to which their names say that they go; 0 if that is not known, as it
            is not known then whether they are the backup's cluster's.
    """

    files: Iterable[BinaryIO]
    size: int
    reaches: int = 0

    def batches(self, selection: Selection) -> Generator[list[bytes]]:
        """Yield the entries that a selection takes; see `Selection.batches`."""
        yield from selection.batches(self.files)
        if not selection.stopped and selection.last.sequence < self.reaches:
            raise LogBroken(f"the last file of the log is damaged: it ends with {selection.last}")


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """A plan says what is restored, and how.

    Attributes:
        reader: the backup.
        size: the backup's size; 0 if it is not known.
        log_after: returns the log after the backup's last transaction, and may block; None without a log.
        until: the point in the log at which to stop.
        apply_threads: the number of worker threads that may apply the log.
        disables_events: whether all scheduled events are disabled.
    """

    reader: BackupReader | JoinedReader
    size: int = 0
    log_after: Callable[[Gtid], Log] | None = None
    until: Until = field(default_factory=Until)
    apply_threads: int = 1
    disables_events: bool = False


@dataclass(slots=True, kw_only=True)
class Restored:
    """This record says what restored data holds.

    Attributes:
        last: the GTID of its last transaction; None if that is unknown.
        stopped: whether the log had the point at which to stop.
        broken: why the log could not be read to its end; empty if it could.
        has_incident: whether the log says that the cluster took data which it may not explain.
        misfits: the tables that changes of the log have not fitted; an empty name stands for any.
        unsafe: the tables in which DDL of the log may have had another result than in the cluster.
        notes: what the operator should know before the data is used.
        events: what the applied log says about scheduled events.
        marks: the events with the marks of sequences that belong to `last`.
    """

    last: Gtid | None
    stopped: bool = False
    broken: str = ""
    has_incident: bool = False
    misfits: list[str] = field(default_factory=list)
    unsafe: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    events: EventHistory = field(default_factory=EventHistory)
    marks: bytes = b""

    @property
    def flaws(self) -> list[str]:
        """Return why the data may not be what was asked for, as far as the log itself shows."""
        flaws = [f"the restore ends with {self.last}, since {self.broken}"] if self.broken else []
        if self.has_incident:
            flaws.append(may_differ((), LAST_RESORT))
        if self.misfits:
            reason = "changes of the log did not fit the backup, and were applied as far as possible"
            flaws.append(may_differ(() if "" in self.misfits else self.misfits, reason))
        return flaws + [may_differ([table], UNSAFE_DDL) for table in self.unsafe]


def may_differ(tables: Sequence[str], reason: str) -> str:
    """Return the sentence on tables that may differ from the old cluster's; without any, all may."""
    return f"{', '.join(tables) or 'any table'} may differ: {reason}"


def forget_statements(node_account: str) -> list[str]:
    """Return the statements that remove the old cluster's own state from restored data.

    The new cluster's log starts from the beginning. The old cluster's position would not be found in it, and
    the old term in the heartbeat row would be mistaken for a term of the new cluster.

    Args:
        node_account: the old nodes' account. Anybody with the old cluster's secret knows its password.
    """
    return [
        "FLUSH PRIVILEGES;",
        f"DROP USER IF EXISTS {identifier(node_account)}@localhost;",
        _FORGET_POSITIONS,
        f"DELETE FROM {SCHEMA}.{MARKER_TABLE};",
        f"{FORGET_MARK};",
    ]


async def restore(
    plan: Plan, server: ManagedServer, observer: Observer, *, into: Path | None = None
) -> Restored:
    """Restore data for the node that bootstraps a new cluster; the caller updates the node record.

    Args:
        plan: what is restored.
        server: the server whose program and options are used on the data; it has no data and is not running.
        observer: follows the steps.
        into: another server's data directory without data, where the data also gets the account of `server`;
            None to restore the data for `server` itself.

    Raises:
        WolfScaleError, OSError: as for `restored_copy`.
    """
    # Another server's data directory may be a mount point, which cannot be the target of a rename.
    target = into / CLONE_DIRECTORY if into is not None else server.data_directory.with_name(UNFINISHED)
    header, account = plan.reader.header, server.account
    async with restored_copy(plan, server, target, observer) as (copy, restored):
        if not restored.events.first_sequence and plan.reader.end is not None:
            restored.events.latest_time = int(plan.reader.end.ended_at)
        await _complete_events(copy.database, restored.events)
        restored.notes = await surprises(
            copy.database,
            header,
            server.options,
            has_log=plan.log_after is not None,
            has_events=not plan.disables_events,
        )
        await sequences.store(copy.database, restored.marks)
        observer.step("removing the old cluster's metadata")
        await copy.stop()
        own = own_account_statements(account.user, password_hash(account)) if into is not None else []
        events = _DISABLE_EVENTS if plan.disables_events else ()
        await copy.edit([*forget_statements(header.node_account), *own, *events])
        if into is not None:
            await trio.to_thread.run_sync(move_in, into, target, server.owner)
        else:
            await trio.to_thread.run_sync(_put_in_place, target, server.data_directory)
    return restored


async def _complete_events(database: Database, history: EventHistory) -> None:
    """Decide which events are to run, as a new leader does; the data may end before a statement's record."""

    async def connect() -> Connection:
        connection = await database.connect()
        await connection.query("SET SESSION sql_log_bin=0")
        return connection

    async with await connect() as connection:
        for statement in (KNOWN_EVENTS, GLOBAL_SETTINGS):
            await connection.query(statement)
    await EventRecord(database.events, connect).take_over(history, 0)


@asynccontextmanager
async def restored_copy(
    plan: Plan, server: ManagedServer, target: Path, observer: Observer
) -> AsyncIterator[tuple[RestoredServer, Restored]]:
    """Yield a running server on restored data in a directory, which is removed afterwards.

    Raises:
        RestoreRefused: the local MariaDB is older than the backup's, or the backup is later than `until`.
        BackupUnreadable: the backup is damaged or truncated.
        ArchiveUnusable: the log does not belong to the backup, or only a repair would get past a transaction.
        WolfScaleError: the store or a program of MariaDB failed.
        OSError: the disk failed.
    """
    reader = plan.reader
    await _check(reader.header, plan.until, server)
    try:
        await _unpack(plan, server, target, observer)
        assert reader.end is not None
        restored = Restored(last=parse_gtid(reader.end.gtid) if reader.end.gtid else None)
        restored.marks = reader.end.marks
        running = RestoredServer.running(server, target, reader.header, apply_threads=plan.apply_threads)
        async with running as copy:
            if plan.log_after is not None:
                await apply_log(copy, plan.log_after, plan.until, restored, observer)
            yield copy, restored
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(discard, target)


async def _check(header: Header, until: Until, server: ManagedServer) -> None:
    if until.moment is not None and until.moment.timestamp() < header.began_at:
        raise RestoreRefused(
            f"the backup was taken later, at {shown_time(header.began_at)}: use an earlier one"
        )
    version = await program_version(server.program)
    if is_newer(header.server_version, version):
        series = series_name(header.server_version)
        raise RestoreRefused(
            f"the backup is of MariaDB {series}, and {series_name(version)}, which is installed here, cannot "
            f"open its data: install {series} or later"
        )


async def _unpack(plan: Plan, server: ManagedServer, target: Path, observer: Observer) -> None:
    mbstream, backup = (find_program(name, server.program) for name in ("mbstream", "mariadb-backup"))
    await trio.to_thread.run_sync(begin, target)
    observer.step("unpacking the backup")
    pieces = plan.reader.pieces()
    try:
        async with unpacking(mbstream, target) as sink:
            while (piece := await trio.to_thread.run_sync(lambda: next(pieces, None))) is not None:
                observer.progress(plan.reader.stored_bytes, plan.size)
                await sink.send_all(piece)
    except trio.BrokenResourceError as error:
        raise cannot_unpack(target) from error
    finally:
        pieces.close()
    observer.step("making the data consistent")
    await prepare_copy(backup, target, memory_mb=server.options.buffer_pool_mb)
    await trio.to_thread.run_sync(mark_tables, target, plan.reader.header.server_version)
    await trio.to_thread.run_sync(finish, target, server.owner)


async def apply_log(
    copy: RestoredServer,
    log_after: Callable[[Gtid], Log],
    until: Until,
    restored: Restored,
    observer: Observer,
) -> None:
    """Apply a log to restored data as far as it can be read, and note the outcome in `restored`.

    Raises:
        WolfScaleError, OSError: as for `restored_copy`.
    """
    if (first := restored.last) is None:
        raise ArchiveUnusable(
            "the backup does not record its last transaction, since its cluster had lost its majority: "
            "restore it without an archive"
        )
    observer.step(f"applying the log after {first}")
    log = await trio.to_thread.run_sync(log_after, first)
    heartbeat = None if log.reaches else await copy.heartbeat_time()
    selection = Selection(first, until, server_version=copy.database.version, heartbeat_time=heartbeat)
    tell = partial(_tell, observer, selection, log.size, copy.database.data_directory)
    try:
        async with copy.following(first) as applier, beside(tell):
            try:
                with closing(log.batches(selection)) as batches:
                    await applier.add_all(_noting(batches, restored.events))
            except LogBroken as error:
                restored.broken = str(error)
            await applier.wait_applied(selection.last.sequence)
    except BaseExceptionGroup as group:
        if isinstance(failure := first_error(group), ReplicaBroken):
            raise ArchiveUnusable(
                f"the log can be applied up to {await copy.database.position()} only (error "
                f"{failure.errno}: {failure.message}): fix the cause, take another backup, or stop there "
                "with --until"
            ) from group
        raise failure from group
    restored.marks = restored.marks if selection.last == first else selection.marks
    restored.last, restored.stopped = selection.last, selection.stopped
    restored.has_incident |= selection.has_incident
    restored.misfits, restored.unsafe = sorted(copy.misfits), sorted(copy.unsafe)


def _noting(batches: Iterable[list[bytes]], events: EventHistory) -> Iterator[list[bytes]]:
    for entries in batches:
        for entry in entries:
            events.take(entry)
        yield entries


async def _tell(observer: Observer, selection: Selection, size: int, data: Path) -> None:
    full = logs.Repetition()
    while True:
        await trio.sleep(PROGRESS_SECONDS)
        observer.progress(selection.read_bytes, size)
        if not await has_room(data) and full.times(data):
            _log.warning("the disk is nearly full, and MariaDB may wait for room", path=data)


def _put_in_place(target: Path, data_directory: Path) -> None:
    sync_file_system_now(target)
    target.rename(data_directory)
    sync_directory(data_directory.parent)
