"""Stands between mariadb-backup and its server, so that no copy lacks rows of tables without transactions.

After BACKUP STAGE FLUSH the program copies those of these tables that nobody uses. But that stage lets a
statement end that has begun and not opened its table yet: its rows come after the copy, and before the
position that the copy is said to have. BACKUP STAGE BLOCK_DDL waits for such statements. So the server is
told both at once, and the program gets its answer when no such table changes any more.
"""

import contextlib
import os
import socket
import threading
from collections.abc import Iterator
from pathlib import Path
from selectors import EVENT_READ, DefaultSelector

from msgspec.structs import replace

from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.framing import packet
from wolfscale.mysql.handshake import build_greeting, parse_greeting
from wolfscale.mysql.results import OK_HEADER
from wolfscale.replication.mariadb.children import Owner

CHUNK_BYTES = 1 << 16
"""No command of the program is as long."""
_FLUSH, _BLOCK_DDL = (
    packet(b"%cBACKUP STAGE %b" % (Command.QUERY, stage), 0) for stage in (b"FLUSH", b"BLOCK_DDL")
)


@contextlib.contextmanager
def joined_stages(server: str, path: Path, owner: Owner | None) -> Iterator[None]:
    """Listen on a unix socket for the program while the block runs.

    Args:
        server: the server's own socket.
        path: in a directory that is the program's alone.
        owner: who runs the program; None: who runs this process.

    Raises:
        OSError: the socket cannot be made.
    """
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        path.chmod(0o600)
        if owner is not None:
            os.chown(path, owner.uid, owner.gid)
        listener.listen()
        thread = threading.Thread(target=_serve, args=(listener, server), name="backup stages", daemon=True)
        thread.start()
        try:
            yield
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()


def _serve(listener: socket.socket, server: str) -> None:
    while True:
        try:
            program, _ = listener.accept()
        except OSError:
            return  # the block has ended
        threading.Thread(target=_relay, args=(program, server), name="backup connection", daemon=True).start()


def _relay(program: socket.socket, server: str) -> None:
    """Pass on what both say until one of them has gone."""
    with (
        program,
        socket.socket(socket.AF_UNIX) as database,
        DefaultSelector() as selector,
        contextlib.suppress(OSError),
    ):
        database.connect(server)
        program.sendall(_without_tls(database.recv(CHUNK_BYTES)))
        selector.register(program, EVENT_READ)
        selector.register(database, EVENT_READ)
        joined = b""
        """The answer to the program's BLOCK_DDL."""
        while True:
            for key, _ in selector.select():
                data = key.fileobj.recv(CHUNK_BYTES)  # type: ignore[union-attr]
                if not data:
                    return
                if key.fileobj is database:
                    program.sendall(data)
                elif data.upper() == _FLUSH:
                    database.sendall(data)
                    answer = database.recv(CHUNK_BYTES)
                    if answer[4:5] == bytes((OK_HEADER,)):
                        database.sendall(_BLOCK_DDL)
                        answer = joined = database.recv(CHUNK_BYTES)
                    program.sendall(answer)
                elif data.upper() == _BLOCK_DDL and joined:
                    program.sendall(joined)
                else:
                    database.sendall(data)


def _without_tls(first: bytes) -> bytes:
    """A server's greeting that offers no TLS, under which nobody could see the stages; a refusal as it is."""
    try:
        greeting = parse_greeting(first[4:])
    except ServerError:
        return first
    return packet(build_greeting(replace(greeting, capabilities=greeting.capabilities & ~Capability.SSL)), 0)
