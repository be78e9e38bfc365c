"""This module asks the source for its binary log, and reads a bounded part of it ahead."""

from wolfscale.common.tasks.changes import Changes
from wolfscale.importing.errors import ImportFailed, SourceUnavailable
from wolfscale.importing.source import Position
from wolfscale.mysql.binlog.header import HEADER_POSITIONS
from wolfscale.mysql.client import Connection
from wolfscale.mysql.commands import BinlogDump
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ProtocolError, ServerError
from wolfscale.mysql.results import ERROR_HEADER, OK_HEADER, parse_error
from wolfscale.replication.capture.dump_commands import FIRST_POSITION, MARIADB_CAPABILITY_GTID

AHEAD_BYTES = 1 << 20
HEARTBEAT_NANOSECONDS = 200_000_000

_SETTINGS = (
    f"SET @mariadb_slave_capability={MARIADB_CAPABILITY_GTID}, @master_binlog_checksum='CRC32', "
    f"@source_binlog_checksum='CRC32', @master_heartbeat_period={HEARTBEAT_NANOSECONDS}, "
    f"@source_heartbeat_period={HEARTBEAT_NANOSECONDS}"
)


class Dump:
    """One task runs `receive`, and another takes the events."""

    def __init__(self) -> None:
        self._events: list[bytes] = []
        self._bytes = 0
        self._failure: Exception | None = None
        self._changes = Changes()

    async def receive(self, connection: Connection, start: Position, server_id: int) -> None:
        """Receive the events from a position on, until the dump fails; `take` raises the reason.

        The request has 32 bits for an offset, so beyond those the events begin with the file.
        """
        offset = start.offset if start.offset < HEADER_POSITIONS else FIRST_POSITION
        request = BinlogDump(server_id=server_id, position=offset, file=start.file.encode()).build()
        try:
            await connection.query(_SETTINGS)
            async with connection.exchange():
                await connection.packets.command(request)
                while True:
                    await self._changes.wait_until(lambda: self._bytes < AHEAD_BYTES)
                    for payload in await connection.packets.read_batch():
                        self._add(payload)
                    self._changes.notify()
        except (ProtocolError, ServerError, SourceUnavailable) as error:
            if isinstance(error, ServerError) and error.errno == Errno.MASTER_FATAL_ERROR_READING_BINLOG:
                self._failure = ImportFailed(f"the source cannot send its binary log after {start}: {error}")
            else:
                self._failure = SourceUnavailable(f"the source's binary log has broken off: {error}")
            self._changes.notify()

    def _add(self, payload: bytes) -> None:
        if payload[:1] == bytes((ERROR_HEADER,)):
            raise parse_error(payload)
        if payload[:1] != bytes((OK_HEADER,)):
            raise SourceUnavailable("it is shutting down")
        self._events.append(payload[1:])
        self._bytes += len(payload)

    async def take(self) -> list[bytes]:
        """Wait for events, and return all that have arrived.

        Raises:
            SourceUnavailable: the connection has ended.
            ImportFailed: the source lacks the position.
        """
        await self._changes.wait_until(lambda: bool(self._events or self._failure))
        if not self._events and self._failure is not None:
            raise self._failure
        events, self._events, self._bytes = self._events, [], 0
        self._changes.notify()
        return events
