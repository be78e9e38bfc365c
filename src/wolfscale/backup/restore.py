"""This module restores a backup as the data with which the first node of a new cluster starts."""

from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import BinaryIO

import trio

from wolfscale.backup.errors import ArchiveUnusable, RestoreRefused
from wolfscale.backup.reader import BackupReader
from wolfscale.backup.replay import Replay, Until, replay
from wolfscale.host.durability import sync_directory
from wolfscale.mariadb_versions import is_newer, series_name
from wolfscale.mysql.binlog.gtid import parse_gtid
from wolfscale.mysql.literals import identifier
from wolfscale.replication.mariadb.data_directory import password_hash
from wolfscale.replication.mariadb.filesystem import sync_file_system_now
from wolfscale.replication.mariadb.managed import ManagedServer, find_program
from wolfscale.replication.mariadb.process import program_version
from wolfscale.replication.mariadb.schema import MARKER_TABLE, SCHEMA, own_account_statements
from wolfscale.replication.recovery.backup_programs import cannot_unpack, prepare_copy, unpacking
from wolfscale.replication.recovery.clone_files import CLONE_DIRECTORY, begin, discard, finish, move_in
from wolfscale.replication.recovery.system_tables import mark_tables

UNFINISHED = "mysql.new"
"""A restore builds the data in this directory, next to the data directory, replacing whatever is there."""

_TO_THE_END = Until()

_FORGET_POSITIONS = (
    "BEGIN NOT ATOMIC FOR t IN (SELECT table_name AS name FROM information_schema.tables "
    "WHERE table_schema = 'mysql' AND table_name LIKE 'gtid\\_slave\\_pos%') "
    "DO EXECUTE IMMEDIATE CONCAT('DELETE FROM mysql.`', t.name, '`'); END FOR; END;"
)
"""This statement clears the replication position, which a server keeps in one table or in one per engine."""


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
    ]


async def restore(
    reader: BackupReader,
    server: ManagedServer,
    *,
    into: Path | None = None,
    archive: Sequence[BinaryIO] = (),
    until: Until = _TO_THE_END,
    on_progress: Callable[[int], None],
    on_step: Callable[[str], None],
) -> str:
    """Restore a backup's data for the node that bootstraps a new cluster; the caller updates the node record.

    Args:
        reader: the backup.
        server: the server whose program and options are used on the data; it has no data and is not running.
        into: the empty data directory of another server, whose data also gets the account of `server`; None
            to restore the data for `server` itself.
        archive: the binlog archive's files with the transactions after the backup; empty for the backup
            alone.
        until: the point in the archive at which to stop.
        on_progress: a function that is called with the bytes read from the backup or the archive, perhaps
            from another thread.
        on_step: a function that is called with a description of each step before it begins.

    Returns:
        The GTID of the last transaction in the data; empty if it is unknown.

    Raises:
        RestoreRefused: the local MariaDB is older than the backup's, or the backup is later than `until`.
        BackupUnreadable: the backup is damaged or truncated.
        ArchiveUnusable, BinlogError: the archive does not fit, is damaged, or could not be executed.
        CloneFailed, ServerUnsupported, DataDirectoryUnusable: a program of MariaDB failed, or is missing.
        OSError: the disk failed.
    """
    if until.moment is not None and until.moment.timestamp() < reader.header.began_at:
        began = datetime.fromtimestamp(reader.header.began_at)
        raise RestoreRefused(f"the backup was taken later, at {began:%Y-%m-%d %H:%M:%S}: use an earlier one")
    version = await program_version(server.program)
    if is_newer(reader.header.server_version, version):
        series = series_name(reader.header.server_version)
        raise RestoreRefused(
            f"the backup is of MariaDB {series}, and {series_name(version)}, which is installed here, cannot "
            f"open its data: install {series} or later"
        )
    mbstream = find_program("mbstream", server.program)
    backup = find_program("mariadb-backup", server.program)
    # Another server's data directory may be a mount point, which cannot be the target of a rename.
    target = into / CLONE_DIRECTORY if into is not None else server.data_directory.with_name(UNFINISHED)
    try:
        await trio.to_thread.run_sync(begin, target)
        await _unpack(reader, mbstream, target, on_progress)
        on_step("making the data consistent")
        await prepare_copy(backup, target)
        await trio.to_thread.run_sync(mark_tables, target, reader.header.server_version)
        await trio.to_thread.run_sync(finish, target, server.owner)
        assert reader.end is not None
        last = parse_gtid(reader.end.gtid) if reader.end.gtid else None
        if archive and last is None:
            raise ArchiveUnusable(
                "the backup does not say up to which transaction it goes, since its cluster had lost its "
                "majority: restore it without an archive"
            )
        if archive and last is not None:
            on_step(f"carrying out what followed {last}")
            find = partial(Replay, archive, last, until, on_read=on_progress)
            found = await trio.to_thread.run_sync(find)
            await replay(found, server, target)
            last = found.last
            if until != _TO_THE_END and not found.stopped:
                on_step(f"the archive ends with {last}, before what --until names")
        on_step("removing what was the old cluster's")
        account = server.account
        own = own_account_statements(account.user, password_hash(account)) if into is not None else []
        await server.edit_data(target, [*forget_statements(reader.header.node_account), *own])
        if into is not None:
            await trio.to_thread.run_sync(move_in, into, target, server.owner)
        else:
            await trio.to_thread.run_sync(_put_in_place, target, server.data_directory)
        return str(last) if last is not None else ""
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(discard, target)


async def _unpack(
    reader: BackupReader, mbstream: Path, target: Path, on_progress: Callable[[int], None]
) -> None:
    pieces = reader.pieces()
    try:
        async with unpacking(mbstream, target) as sink:
            while (piece := await trio.to_thread.run_sync(_next, pieces)) is not None:
                on_progress(reader.stored_bytes)
                await sink.send_all(piece)
    except trio.BrokenResourceError as error:
        raise cannot_unpack(target) from error


def _next(pieces: Iterator[bytes]) -> bytes | None:
    return next(pieces, None)


def _put_in_place(target: Path, data_directory: Path) -> None:
    sync_file_system_now(target)
    target.rename(data_directory)
    sync_directory(data_directory.parent)
