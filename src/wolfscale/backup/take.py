"""Takes a backup from a running server: `mariadb-backup` into a file, with the position and the check sum."""

import contextlib
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

import trio

from wolfscale import __version__
from wolfscale.backup.errors import BackupNotWritten
from wolfscale.backup.format import End, Header
from wolfscale.backup.writer import BackupWriter
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.mariadb.process import Account, open_connection
from wolfscale.replication.mariadb.settings import RESERVED_SERVER_ID
from wolfscale.replication.recovery.backup_programs import RunningServer, send_files
from wolfscale.replication.server_errors import CloneFailed

ROLE_SECONDS = 5.0
"""The server is asked this often for its role, so that a backup of hours does not fail only at its end."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerResponse:
    """What a node's server says of itself.

    Attributes:
        version: its version.
        data_directory: where its files are.
        server_id: the term that it is the primary of, or one that is reserved for replicas.
    """

    version: str
    data_directory: Path
    server_id: int

    @property
    def leads(self) -> bool:
        """Whether it is the leader's."""
        return self.server_id < RESERVED_SERVER_ID


@dataclass(frozen=True, slots=True, kw_only=True)
class Taken:
    """A whole backup.

    Attributes:
        gtid: the last transaction that is in it; empty: unknown.
        data_bytes: the size of the files in it.
        stored_bytes: the size of the backup.
        checksum: the SHA-256 of the backup.
    """

    gtid: str
    data_bytes: int
    stored_bytes: int
    checksum: str


async def ask(socket_path: str, account: Account) -> ServerResponse:
    """Ask a node's server what it is.

    Raises:
        ConnectionLost, ServerError: it is not there, or lets nobody in.
    """
    async with await open_connection(socket_path, account) as connection:
        [row] = (await connection.query("SELECT VERSION(), @@datadir, @@server_id")).rows
    version, directory, server_id = row
    return ServerResponse(
        version=(version or "").partition(" ")[0].removesuffix("-log"),
        data_directory=Path(directory or ""),
        server_id=int(server_id or 0),
    )


async def take(
    server: RunningServer,
    file: BinaryIO,
    *,
    node: str,
    knows_position: bool = True,
    on_progress: Callable[[BackupWriter], None],
) -> Taken:
    """Write a backup of a running server into a file. The server goes on working.

    Args:
        server: the server.
        file: takes the backup; may be a pipe.
        node: the member's name.
        knows_position: whether what the server says of its last transaction is right.
        on_progress: called whenever something was written, from another thread.

    Raises:
        BackupNotWritten: the server's role changed meanwhile, so that nobody knows where the copy stands.
        CloneFailed, ServerUnsupported: mariadb-backup failed, or is not installed.
        ConnectionLost, ServerError: the server is not there, or lets nobody in.
        OSError: the file takes nothing more.
    """
    before = await ask(server.socket_path, server.account)
    header = Header(
        node=node,
        server_version=before.version,
        wolfscale_version=__version__,
        node_account=server.account.user,
        began_at=time.time(),
    )
    writer = await trio.to_thread.run_sync(BackupWriter, file, header)

    def write(piece: bytes) -> None:
        writer.write(piece)
        on_progress(writer)

    next_look = trio.current_time() + ROLE_SECONDS

    async def send(piece: bytes) -> None:
        nonlocal next_look
        if trio.current_time() > next_look:
            # A server that has no room for another connection at this moment may well have kept its role.
            with contextlib.suppress(ConnectionLost, ServerError):
                if (await ask(server.socket_path, server.account)).server_id != before.server_id:
                    raise _role_changed(node)
            next_look = trio.current_time() + ROLE_SECONDS
        await trio.to_thread.run_sync(write, piece)

    try:
        gtid = await send_files(server, send)
    except CloneFailed as error:
        # A server that becomes the primary ends the program's session.
        if await _has_changed(server, before):
            raise _role_changed(node) from error
        raise
    if await _has_changed(server, before):
        raise _role_changed(node)
    if not knows_position:
        gtid = ""
    elif not gtid:
        raise BackupNotWritten("mariadb-backup did not say at which transaction its copy stands")
    end = End(gtid=gtid, data_bytes=writer.data_bytes, ended_at=time.time())
    checksum = await trio.to_thread.run_sync(writer.finish, end)
    return Taken(gtid=gtid, data_bytes=writer.data_bytes, stored_bytes=writer.stored_bytes, checksum=checksum)


async def _has_changed(server: RunningServer, before: ServerResponse) -> bool:
    try:
        return (await ask(server.socket_path, server.account)).server_id != before.server_id
    except (ConnectionLost, ServerError):
        return True


def _role_changed(node: str) -> BackupNotWritten:
    return BackupNotWritten(
        f"{node} began or ceased to lead, or its MariaDB was stopped, while the backup was being taken"
    )
