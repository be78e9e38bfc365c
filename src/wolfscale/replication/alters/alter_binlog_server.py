"""A second binlog server sends the phases of one ALTER to a replication connection of the node's MariaDB."""

import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import trio

from wolfscale.mysql.auth import double_sha1, sha1_of_password
from wolfscale.mysql.binlog.dump import DumpEncoder
from wolfscale.mysql.binlog.format import BinlogFormat, build_format_description
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.transport import PacketStream
from wolfscale.replication.binlog_server.binlog_server import HOST, MAX_COMMAND_BYTES
from wolfscale.replication.binlog_server.dump import HEARTBEAT_SECONDS
from wolfscale.replication.binlog_server.files import BinlogServerFiles
from wolfscale.replication.binlog_server.session import BINLOG_SERVER_ID, BinlogServerSession, ReplicaGone
from wolfscale.replication.log.start_position import POSITION_ERRNO
from wolfscale.replication.mariadb.server.process import Account


class AlterBinlogServer:
    """This binlog server sends the events that it is given, in one dump, and never again.

    Attributes:
        address: the host and port on which the binlog server listens.
        is_broken: whether the dump's connection has ended.
    """

    def __init__(self, address: tuple[str, int], login: Account, binlog_format: BinlogFormat) -> None:
        self.address = address
        self.is_broken = False
        self._login = login
        self._has_dump = False
        self._files = BinlogServerFiles()
        self._queue, self._queued = trio.open_memory_channel[bytes](math.inf)
        [rotate] = self._files.begin(None, 0)
        self.send(rotate + build_format_description(binlog_format, server_id=BINLOG_SERVER_ID))

    def send(self, events: bytes) -> None:
        """Queue whole events for the replica."""
        self._queue.send_nowait(events)

    async def serve(self, stream: trio.SocketStream) -> None:
        """Serve one connection."""
        session = BinlogServerSession(
            PacketStream(stream, max_payload_bytes=MAX_COMMAND_BYTES),
            connection_id=1,
            user=self._login.user,
            double_hash=double_sha1(sha1_of_password(self._login.password)),
        )
        with suppress(ReplicaGone, ConnectionLost):
            await session.wait_dump()
            self.is_broken, self._has_dump = self._has_dump, True
            if self.is_broken:
                await session.refuse(ServerError(POSITION_ERRNO, "HY000", "this dump cannot be resumed"))
                return
            try:
                await self._dump(session.packets)
            finally:
                self.is_broken = True

    async def _dump(self, packets: PacketStream) -> None:
        encoder = DumpEncoder(sequence=packets.next_sequence)
        while True:
            events = self._files.heartbeat()
            with trio.move_on_after(HEARTBEAT_SECONDS):
                events = await self._queued.receive()
            await packets.send_raw(encoder.encode(events))


@asynccontextmanager
async def serving_alter(login: Account, binlog_format: BinlogFormat) -> AsyncIterator[AlterBinlogServer]:
    """Run a binlog server for one ALTER on a free port of the loopback interface.

    Raises:
        OSError: the binlog server cannot listen.
    """
    [listener] = await trio.open_tcp_listeners(0, host=HOST)
    binlog_server = AlterBinlogServer(listener.socket.getsockname()[:2], login, binlog_format)
    async with listener, trio.open_nursery() as nursery:
        nursery.start_soon(trio.serve_listeners, binlog_server.serve, [listener])
        yield binlog_server
        nursery.cancel_scope.cancel()
