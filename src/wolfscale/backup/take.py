"""This module streams `mariadb-backup` of a running server into a file, with its GTID and a checksum."""

import contextlib
import os
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

import trio

from wolfscale import __version__
from wolfscale.backup.errors import BackupNotWritten
from wolfscale.backup.format import End, Header, Settings
from wolfscale.backup.sequences import OpenOwnLog, marks_at
from wolfscale.backup.server_settings import read_settings
from wolfscale.backup.writer import BackupWriter
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.mariadb.server.process import Account, open_connection
from wolfscale.replication.mariadb.settings import RESERVED_SERVER_ID
from wolfscale.replication.recovery.backup_programs import RunningServer, beside, send_files
from wolfscale.replication.server_errors import CloneFailed

MakeWriter = Callable[[BinaryIO, Header], BackupWriter]

ROLE_SECONDS = 5.0
"""A backup polls the server's role this often, so that a backup of hours does not fail only at its end."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerResponse:
    """This record holds the facts that a node's MariaDB server reports about itself.

    Attributes:
        version: the server's version.
        data_directory: the server's data directory.
        server_id: the server id, which is the Raft term on a primary, and a reserved id on a replica.
    """

    version: str
    data_directory: Path
    server_id: int

    @property
    def leads(self) -> bool:
        """Return whether the server is the primary, which runs on the leader."""
        return self.server_id < RESERVED_SERVER_ID


@dataclass(frozen=True, slots=True, kw_only=True)
class Taken:
    """This record describes a completed backup.

    Attributes:
        gtid: the GTID of the backup's last transaction; empty if it is unknown.
        data_bytes: the uncompressed size of the data in the backup.
        stored_bytes: the size of the backup.
        checksum: the SHA-256 of the backup.
        settings: the settings that the backup records.
    """

    gtid: str
    data_bytes: int
    stored_bytes: int
    checksum: str
    settings: Settings


async def ask(socket_path: str, account: Account) -> ServerResponse:
    """Query a node's server for its version, data directory and server id.

    Raises:
        ConnectionLost, ServerError: the server cannot be reached, or refuses the login.
    """
    async with await open_connection(socket_path, account) as connection:
        [row] = (await connection.query("SELECT VERSION(), @@datadir, @@server_id")).rows
    version, directory, server_id = row
    return ServerResponse(
        version=(version or "").partition(" ")[0].removesuffix("-log"),
        data_directory=Path(directory or ""),
        server_id=int(server_id or 0),
    )


async def settings_of(server: RunningServer) -> Settings:
    """Return the settings that a backup of a server would record.

    Raises:
        ConnectionLost, ServerError: the server cannot be reached, or refuses the login.
    """
    async with await open_connection(server.socket_path, server.account) as connection:
        return await read_settings(connection)


async def take(
    server: RunningServer,
    file: BinaryIO,
    *,
    node: str,
    open_log: OpenOwnLog | None = None,
    knows_position: bool = True,
    clock: Callable[[], float] = time.time,
    make_writer: MakeWriter = BackupWriter,
    on_progress: Callable[[BackupWriter], None],
) -> Taken:
    """Write a backup of a running server into a file, while the server keeps working.

    A failure or a cancellation does not wait for a write that is blocked. That write stays in its thread, and
    keeps a pipe open until its reader reads on or ends.

    Args:
        server: the server to back up.
        file: the file whose descriptor receives the backup; it may be a pipe, and may stall at any time.
        node: the member's name.
        open_log: opens a stream of that member's log; None for a server without a node.
        knows_position: whether the GTID position that the server reports can be trusted.
        clock: returns the time by which the cluster's transactions are dated.
        make_writer: returns the writer for the file and the header, and so decides the kind of backup.
        on_progress: a function that is called after each write, from another thread.

    Raises:
        BackupNotWritten: the server's role changed meanwhile, so the backup's GTID position is unknown.
        CloneFailed, ServerUnsupported: mariadb-backup failed, or is not installed.
        ConnectionLost, ServerError: the server cannot be reached, or refuses the login.
        OSError: the file cannot be written.
    """
    before = await ask(server.socket_path, server.account)
    settings = await settings_of(server)
    header = Header(
        node=node,
        server_version=before.version,
        wolfscale_version=__version__,
        node_account=server.account.user,
        began_at=clock(),
        settings=settings,
    )
    with _duplicate(file) as output:
        writer = await trio.to_thread.run_sync(make_writer, output, header, abandon_on_cancel=True)

        def write(piece: bytes) -> None:
            writer.write(piece)
            on_progress(writer)

        async def send(piece: bytes) -> None:
            await trio.to_thread.run_sync(write, piece, abandon_on_cancel=True)

        gtid = await _send_in_role(server, send, before, node)
        if not knows_position:
            gtid = ""
        elif not gtid:
            raise BackupNotWritten("mariadb-backup did not report the GTID position of the backup")
        ended_at = clock()
        marks = await marks_at(open_log, gtid) if open_log and gtid else b""
        end = End(gtid=gtid, data_bytes=writer.data_bytes, ended_at=ended_at, marks=marks)
        checksum = await trio.to_thread.run_sync(writer.finish, end, abandon_on_cancel=True)
    return Taken(
        gtid=gtid,
        data_bytes=writer.data_bytes,
        stored_bytes=writer.stored_bytes,
        checksum=checksum,
        settings=settings,
    )


@contextlib.contextmanager
def _duplicate(file: BinaryIO) -> Iterator[BinaryIO]:
    """Yield a second object for a file, since an object cannot be closed while a write to it is blocked."""
    file.flush()
    output = os.fdopen(os.dup(file.fileno()), "wb")

    def close() -> None:
        with contextlib.suppress(OSError):
            output.close()

    try:
        yield output
    except BaseException:
        threading.Thread(target=close, name="backup file", daemon=True).start()
        raise
    output.close()


async def _send_in_role(
    server: RunningServer, send: Callable[[bytes], Awaitable[None]], before: ServerResponse, node: str
) -> str:
    """Send a server's files and return their GTID, unless the server changes its role meanwhile."""

    async def watch() -> None:
        while True:
            await trio.sleep(ROLE_SECONDS)
            # A server that is at its connection limit right now may well have kept its role.
            with contextlib.suppress(ConnectionLost, ServerError):
                if (await ask(server.socket_path, server.account)).server_id != before.server_id:
                    raise _role_changed(node)

    try:
        async with beside(watch):
            gtid = await send_files(server, send)
    except CloneFailed as error:
        # A server that becomes the primary ends mariadb-backup's session.
        if await _has_changed(server, before):
            raise _role_changed(node) from error
        raise
    if await _has_changed(server, before):
        raise _role_changed(node)
    return gtid


async def _has_changed(server: RunningServer, before: ServerResponse) -> bool:
    try:
        return (await ask(server.socket_path, server.account)).server_id != before.server_id
    except ConnectionLost, ServerError:
        return True


def _role_changed(node: str) -> BackupNotWritten:
    return BackupNotWritten(
        f"{node} became or ceased to be the leader, or its MariaDB was stopped, while the backup was being "
        "taken"
    )
