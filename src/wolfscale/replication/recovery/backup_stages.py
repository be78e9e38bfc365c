"""A relay between mariadb-backup and its server keeps a backup from losing rows of non-transactional tables.

After BACKUP STAGE FLUSH, mariadb-backup copies the non-transactional tables that are not in use. But that
stage lets a statement finish that has begun and has not opened its table yet. The statement's rows are then
written after the table is copied, but before the position that the backup records. BACKUP STAGE BLOCK_DDL
waits for such statements. So the relay sends the server both stages at once, and mariadb-backup gets its
response when no non-transactional table can change any more.
"""

import contextlib
import os
import re
import socket
import threading
from collections.abc import Iterator
from pathlib import Path
from selectors import EVENT_READ, DefaultSelector
from typing import Protocol

from msgspec.structs import replace

from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.errors import RemoteProtocolError, ServerError
from wolfscale.mysql.framing import packet
from wolfscale.mysql.handshake import build_greeting, parse_greeting
from wolfscale.mysql.results import OK_HEADER
from wolfscale.replication.mariadb.server.children import Owner

CHUNK_BYTES = 1 << 16
"""The relay reads this many bytes at a time, which is more than any command of mariadb-backup."""
_START, _FLUSH, _BLOCK_DDL = (
    packet(b"%cBACKUP STAGE %b" % (Command.QUERY, stage), 0) for stage in (b"START", b"FLUSH", b"BLOCK_DDL")
)
_LOCKING = re.compile(rb"BACKUP STAGE (FLUSH|BLOCK_)", re.IGNORECASE)


class Stages(Protocol):
    """The relay reports a backup's stages to these methods, from its own thread, and waits for them."""

    def started(self) -> None:
        """Note that the server has responded to BACKUP STAGE START."""

    def locking(self) -> None:
        """Note that a stage that blocks writes is about to be sent to the server."""


@contextlib.contextmanager
def joined_stages(server: str, path: Path, owner: Owner | None, stages: Stages) -> Iterator[None]:
    """Relay mariadb-backup's connections from a unix socket to the server while the block runs.

    Args:
        server: the path of the server's own socket.
        path: the socket to listen on, in a directory that only mariadb-backup uses.
        owner: the system user that runs mariadb-backup; None for this process's own user.
        stages: is told of the backup's stages.

    Raises:
        OSError: the socket cannot be created.
    """
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        path.chmod(0o600)
        if owner is not None:
            os.chown(path, owner.uid, owner.gid)
        listener.listen()
        thread = threading.Thread(
            target=_serve, args=(listener, server, stages), name="backup stages", daemon=True
        )
        thread.start()
        try:
            yield
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()


def _serve(listener: socket.socket, server: str, stages: Stages) -> None:
    while True:
        try:
            program, _ = listener.accept()
        except OSError:
            return  # the block has ended
        threading.Thread(
            target=_relay, args=(program, server, stages), name="backup connection", daemon=True
        ).start()


def _relay(program: socket.socket, server: str, stages: Stages) -> None:
    """Relay packets between mariadb-backup and the server until either side disconnects."""
    with (
        program,
        socket.socket(socket.AF_UNIX) as database,
        DefaultSelector() as selector,
        # A server that dies may leave its greeting incomplete; mariadb-backup reports the lost connection.
        contextlib.suppress(OSError, RemoteProtocolError),
    ):
        database.connect(server)
        program.sendall(_without_tls(database.recv(CHUNK_BYTES)))
        selector.register(program, EVENT_READ)
        selector.register(database, EVENT_READ)
        command = b""
        joined = b""
        """The server's response to the early BLOCK_DDL is kept for mariadb-backup's own BLOCK_DDL."""
        while True:
            for key, _ in selector.select():
                data = key.fileobj.recv(CHUNK_BYTES)  # type: ignore[union-attr]
                if not data:
                    return
                if key.fileobj is program and _LOCKING.search(data):
                    stages.locking()
                if key.fileobj is database:
                    if command == _START:
                        stages.started()
                    program.sendall(data)
                elif data.upper() == _FLUSH:
                    database.sendall(data)
                    response = database.recv(CHUNK_BYTES)
                    if response[4:5] == bytes((OK_HEADER,)):
                        database.sendall(_BLOCK_DDL)
                        response = joined = database.recv(CHUNK_BYTES)
                    program.sendall(response)
                elif data.upper() == _BLOCK_DDL and joined:
                    program.sendall(joined)
                else:
                    command = data.upper()
                    database.sendall(data)


def _without_tls(first: bytes) -> bytes:
    """Remove TLS, which would hide the stages, from a server's greeting; return an error unchanged."""
    try:
        greeting = parse_greeting(first[4:])
    except ServerError:
        return first
    return packet(build_greeting(replace(greeting, capabilities=greeting.capabilities & ~Capability.SSL)), 0)
