"""This module streams `mariadb-backup` of a running server into a file, with its GTID and a checksum."""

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

OPEN_FILES = 1_000_000
"""A process raises its open file limit to this value, because mariadb-backup keeps every table open."""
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
    """

    gtid: str
    data_bytes: int
    stored_bytes: int
    checksum: str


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


async def take(
    server: RunningServer,
    file: BinaryIO,
    *,
    node: str,
    knows_position: bool = True,
    on_progress: Callable[[BackupWriter], None],
) -> Taken:
    """Write a backup of a running server into a file, while the server keeps working.

    Args:
        server: the server to back up.
        file: the file that receives the backup; it may be a pipe.
        node: the member's name.
        knows_position: whether the GTID position that the server reports can be trusted.
        on_progress: a function that is called after each write, from another thread.

    Raises:
        BackupNotWritten: the server's role changed meanwhile, so the backup's GTID position is unknown.
        CloneFailed, ServerUnsupported: mariadb-backup failed, or is not installed.
        ConnectionLost, ServerError: the server cannot be reached, or refuses the login.
        OSError: the file cannot be written.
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
            # A server that is at its connection limit right now may well have kept its role.
            with contextlib.suppress(ConnectionLost, ServerError):
                if (await ask(server.socket_path, server.account)).server_id != before.server_id:
                    raise _role_changed(node)
            next_look = trio.current_time() + ROLE_SECONDS
        await trio.to_thread.run_sync(write, piece)

    try:
        gtid = await send_files(server, send)
    except CloneFailed as error:
        # A server that becomes the primary ends mariadb-backup's session.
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
