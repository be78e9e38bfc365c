"""The leader interrupts the statements of sessions whose proxy is lost: behind a link, or in its own worker.

Their clients have lost the response, and may already be sending them again. MariaDB would not notice: a
statement that waits for a row lock goes on, and commits.
"""

import os
import socket
import struct
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress

import trio

from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.host.system_calls import SO_PEERCRED, memfd_create
from wolfscale.mysql.errors import RemoteProtocolError, ServerError
from wolfscale.mysql.handshake import parse_greeting

log = logs.logger("wolfscale.app.member")

Interrupt = Callable[[int, Sequence[int]], Awaitable[Sequence[int]]]
"""This function ends connections of a term's leader, and returns those that it had to spare for now."""

AGAIN_SECONDS = 0.1
"""A spared statement is looked at this often, since a procedure may go on to its next statement."""
_ENTRY = struct.Struct("II")
"""An entry has the server's process id and the connection id, since a restarted server reuses the latter."""
_CREDENTIALS = struct.Struct("3I")
"""This layout is that of `struct ucred` (sys/socket.h), which begins with the process id."""
_GREETING_BYTES = 1024


async def end_sessions(interrupt: Interrupt, term: int, connection_ids: Sequence[int]) -> None:
    """End these connections of a term's leader, each as soon as that does no harm."""
    try:
        while connection_ids and (connection_ids := await interrupt(term, connection_ids)):
            await trio.sleep(AGAIN_SECONDS)
    except WolfScaleError as error:
        log.warning(
            "the statements of a lost proxy could not be interrupted, and may commit", reason=str(error)
        )


async def greeted_id(database: NonblockingStream) -> int:
    """Wait for MariaDB's greeting and return its connection id, or 0 for an error. The bytes stay unread."""
    await trio.lowlevel.wait_readable(database.descriptor)
    with suppress(OSError, RemoteProtocolError, ServerError):
        return parse_greeting(database.plain_socket.recv(_GREETING_BYTES, socket.MSG_PEEK)[4:]).connection_id
    return 0


@contextmanager
def new_connection_file() -> Iterator[int]:
    """Yield the descriptor of an empty `ConnectionFile`."""
    descriptor = memfd_create("wolfscale-connections")
    try:
        yield descriptor
    finally:
        os.close(descriptor)


class ConnectionFile:
    """A worker notes its connections to its node's MariaDB in this file, which the node reads if it dies.

    A connection's entry has the place of its descriptor, and stays until that is used for another.

    Args:
        descriptor: the file, which is in memory; None if nobody would read it.
    """

    def __init__(self, descriptor: int | None = None) -> None:
        self._descriptor = descriptor

    def note(self, database: NonblockingStream, connection_id: int) -> None:
        """Note a connection over MariaDB's unix socket."""
        if self._descriptor is not None:
            sock = database.plain_socket
            peer = _CREDENTIALS.unpack(sock.getsockopt(socket.SOL_SOCKET, SO_PEERCRED, _CREDENTIALS.size))
            os.pwrite(self._descriptor, _ENTRY.pack(peer[0], connection_id), sock.fileno() * _ENTRY.size)

    def connection_ids(self, server: int) -> list[int]:
        """Return the noted connections to the server that has this process id."""
        if self._descriptor is None:
            return []
        entries = os.pread(self._descriptor, os.fstat(self._descriptor).st_size, 0)
        return [id for process, id in _ENTRY.iter_unpack(entries) if process == server]


class LinkSessions:
    """This object knows MariaDB's connection of each session on one link.

    Args:
        is_lost: a function that returns whether the link has ended.
        file: the file that has all connections of this process.
    """

    def __init__(self, is_lost: Callable[[], bool], file: ConnectionFile) -> None:
        self.is_lost = is_lost
        self._file = file
        self._open: set[tuple[int, int]] = set()
        self._ended = trio.Event()

    @asynccontextmanager
    async def holding(
        self, database: NonblockingStream, term: int, connection_id: int
    ) -> AsyncIterator[None]:
        """Enclose a connection's statements. If the link is lost, the block lasts until `end` has returned.

        Closing the connection earlier would release locks for which another of the link's sessions may be
        waiting, and would cut a spared statement's wait for a named lock short.
        """
        self._file.note(database, connection_id)
        self._open.add((term, connection_id))
        try:
            yield
        finally:
            if self.is_lost():
                await self._ended.wait()
            self._open.discard((term, connection_id))

    async def end(self, interrupt: Interrupt, term: int) -> None:
        """End the sessions of the lost link; those of earlier terms have ended with their term."""
        await end_sessions(interrupt, term, [id for opened_in, id in self._open if opened_in == term])
        self._ended.set()
