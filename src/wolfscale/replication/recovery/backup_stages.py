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

from wolfscale.host.children import Owner
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.errors import RemoteProtocolError, ServerError
from wolfscale.mysql.framing import packet
from wolfscale.mysql.handshake import build_greeting, parse_greeting
from wolfscale.mysql.results import OK_HEADER

CHUNK_BYTES = 1 << 16
"""The relay reads this many bytes at a time, which is more than any command of mariadb-backup."""
_START, _FLUSH, _BLOCK_DDL, _BLOCK_COMMIT = (
    packet(b"%cBACKUP STAGE %b" % (Command.QUERY, stage), 0)
    for stage in (b"START", b"FLUSH", b"BLOCK_DDL", b"BLOCK_COMMIT")
)
_LOCKING = re.compile(rb"BACKUP STAGE (FLUSH|BLOCK_)", re.IGNORECASE)
_TABLE_LOCK = re.compile(rb"(\x03BACKUP LOCK) `(.+?)`\.`(.+)`", re.DOTALL)


class Stages(Protocol):
    """The relay reports a backup's stages to these methods, from its own thread, and waits for them."""

    def started(self) -> None:
        """Note that the server has responded to BACKUP STAGE START."""

    def opening_table(self) -> None:
        """Note that a table of another engine than InnoDB is about to be locked and opened."""

    def locking(self) -> None:
        """Note that a stage that blocks writes is about to be sent to the server."""

    def blocking_commits(self) -> None:
        """Prepare for BACKUP STAGE BLOCK_COMMIT; DDL is blocked."""

    def commits_blocked(self) -> None:
        """Prepare for the copy of the last files; the server has responded to BLOCK_COMMIT."""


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
                if key.fileobj is program:
                    _announce(data, stages)
                if key.fileobj is database:
                    if command == _START:
                        stages.started()
                    program.sendall(data)
                elif data.upper() == _FLUSH:
                    if _is_ok(response := _exchange(database, data)):
                        response = joined = _exchange(database, _BLOCK_DDL)
                    program.sendall(response)
                elif data.upper() == _BLOCK_DDL and joined:
                    program.sendall(joined)
                elif data.upper() == _BLOCK_COMMIT:
                    program.sendall(_block_commits(database, stages, joined))
                else:
                    command = data.upper()
                    database.sendall(_quoted(data))


def _announce(command: bytes, stages: Stages) -> None:
    if _TABLE_LOCK.fullmatch(command, 4):
        stages.opening_table()
    elif _LOCKING.search(command):
        stages.locking()


def _block_commits(database: socket.socket, stages: Stages, joined: bytes) -> bytes:
    """Return the response to BLOCK_COMMIT, which an older mariadb-backup sends right after START."""
    if _is_ok(response := joined or _exchange(database, _BLOCK_DDL)):
        stages.blocking_commits()
        response = _exchange(database, _BLOCK_COMMIT)
        stages.commits_blocked()
    return response


def _exchange(database: socket.socket, command: bytes) -> bytes:
    database.sendall(command)
    return database.recv(CHUNK_BYTES)


def _is_ok(response: bytes) -> bool:
    return response[4:5] == bytes((OK_HEADER,))


def _quoted(command: bytes) -> bytes:
    """Double the backticks within the names of a BACKUP LOCK, where mariadb-backup has not."""
    found = _TABLE_LOCK.fullmatch(command, 4)
    if found is None or not any(b"`" in name.replace(b"``", b"") for name in found.groups()):
        return command
    return packet(b"%b `%b`.`%b`" % tuple(part.replace(b"`", b"``") for part in found.groups()), 0)


def _without_tls(first: bytes) -> bytes:
    """Remove TLS, which would hide the stages, from a server's greeting; return an error unchanged."""
    try:
        greeting = parse_greeting(first[4:])
    except ServerError:
        return first
    return packet(build_greeting(replace(greeting, capabilities=greeting.capabilities & ~Capability.SSL)), 0)
