"""A long command is classified by its beginning, and the rest is streamed from client to server.

Only the beginning and one chunk are in memory, however long the command is. So the command can be sent only
once: a leader that is lost in the middle of it has not executed it, and the client gets error 1213 and must
resend it. A planned demotion lets such commands finish, like open transactions.

MariaDB begins no command before it has the last byte. So when `LongStatementScanner` finds a second
statement, the session ends before the last packet is sent, and nothing is executed. MariaDB also ignores KILL
QUERY while it reads a command.

A command that fits into one packet, or must be classified whole (SET, PREPARE, several statements), is kept
in memory instead. That costs twice its length, and three times for COM_STMT_PREPARE.
"""

import mmap

from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError
from wolfscale.mysql.framing import DEFAULT_MAX_PAYLOAD_BYTES, header
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.backend.response import ClientGone
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.sql.scanner import LongStatementScanner

HEAD_BYTES = 1 << 20
"""The proxy keeps this much of the beginning of a long command. A shorter command is read whole."""
STREAMED_BYTES = MAX_PACKET_PAYLOAD
"""A query or an execution is streamed if its first packet is this long: more packets follow a full one."""
MAX_COMMAND_BYTES = 64 << 20
"""A command that cannot be classified by its beginning is kept in memory, up to this length."""
MAX_UPLOAD_BYTES = DEFAULT_MAX_PAYLOAD_BYTES
"""No server accepts a longer command, so the proxy stops reading from a client that sends more."""
CHUNK_BYTES = 1 << 16


class SeveralStatements(ProxyError):
    """A streamed query may hold more statements than the one that it begins with."""

    def __init__(self) -> None:
        super().__init__(
            Errno.NOT_SUPPORTED_YET,
            "42000",
            "A command of 16 MiB or more may contain only one statement, and no executable comment. Nothing "
            "was executed, and the session ends: connect again, and send the statements one by one",
            fatal=True,
        )


class CommandTooLong(ProxyError):
    """A command that cannot be classified by its beginning is too long to keep in memory (1153)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.NET_PACKET_TOO_LARGE,
            "42000",
            f"The proxy takes commands of more than {MAX_COMMAND_BYTES >> 20} MiB only if they execute a "
            "prepared statement, or are one INSERT, REPLACE, UPDATE, DELETE, LOAD, SELECT or CALL: send this "
            "one in parts",
        )


class EndlessCommand(ProxyError):
    """A command is longer than any server accepts (1153, with MariaDB's message)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.NET_PACKET_TOO_LARGE,
            "08S01",
            "Got a packet bigger than 'max_allowed_packet' bytes",
            fatal=True,
        )


class Upload:
    """An upload is a long command of which only the beginning has been read from the client.

    Attributes:
        head: the first `HEAD_BYTES` of the command.
        streamable: the command is long enough to be streamed; see `STREAMED_BYTES`.
        cut_short: the server has certainly not received the whole command, and has not executed it.
    """

    __slots__ = ("_announced", "_begun", "_client", "_left", "_more", "cut_short", "head", "streamable")

    def __init__(self, client: PacketStream, head: bytes, length: int) -> None:
        self._client = client
        self._left = length - len(head)
        """This many bytes of the current packet are still unread."""
        self._more = length == MAX_PACKET_PAYLOAD
        """This flag is true if another packet follows the current one."""
        self._announced = length
        self._begun = False
        """This flag is true once sending has begun, since the command can be sent only once."""
        self.cut_short = False
        self.head = head
        self.streamable = length >= STREAMED_BYTES

    @classmethod
    async def begin(cls, client: PacketStream) -> Upload:
        """Read the beginning of the next command, which is longer than `HEAD_BYTES`.

        Raises:
            ConnectionLost: the client is gone.
        """
        length = await client.read_header()
        head = bytearray()
        while len(head) < HEAD_BYTES:
            head += await client.read_part(HEAD_BYTES - len(head))
        return cls(client, bytes(head), length)

    async def collect(self) -> bytes:
        """Read the rest of the command into memory, and return the whole command.

        Raises:
            CommandTooLong: the command exceeds `MAX_COMMAND_BYTES`; `drain` can skip the rest.
            ClientGone: the client is gone.
        """
        # A grown heap does not shrink, but these pages return to the system once they are copied.
        with mmap.mmap(-1, MAX_COMMAND_BYTES) as pages:
            pages.write(self.head)
            while chunk := await self._next():
                if pages.tell() + len(chunk) > MAX_COMMAND_BYTES:
                    raise CommandTooLong
                pages.write(chunk)
            return pages[: pages.tell()]

    async def drain(self) -> None:
        """Read and discard the rest of the command.

        Raises:
            EndlessCommand: the command is longer than any server accepts.
            ClientGone: the client is gone.
        """
        while await self._next():
            pass

    async def send(
        self, connection: BackendConnection, head: bytes, scan: LongStatementScanner | None = None
    ) -> bool:
        """Stream the command from the client to a server.

        Args:
            connection: the destination. It is closed on an exception, since it has received a part.
            head: the replacement for `self.head`; not shorter, and at most one packet longer.
            scan: the scanner for a COM_QUERY, which has already read the beginning.

        Returns:
            True if the server has received the whole command. Otherwise it may still have sent an error.

        Raises:
            SeveralStatements: the scanner has found a second statement.
            EndlessCommand: the command is longer than any server accepts.
            ClientGone: the client is gone.
        """
        assert not self._begun
        assert len(head) >= len(self.head)
        self._begun = self.cut_short = True
        sender = _Sender(connection.packets)
        try:
            await self._send(sender, head, scan)
            self.cut_short = sender.lost
            return not sender.lost
        except BaseException:
            await connection.abort()
            raise

    async def _send(self, sender: _Sender, held: bytes, scan: LongStatementScanner | None) -> None:
        number = 0
        while True:
            # Every packet but the last is full, so a packet's length is known before its content is.
            size = min(len(held) + self._left, MAX_PACKET_PAYLOAD)
            missing, number, data = size - len(held), number + 1, header(size, number) + held
            while missing:
                await sender.send(data)
                data = await self._scanned(missing, scan)
                missing -= len(data)
            # If this is the last packet, the next send may complete the command.
            self.cut_short = size == MAX_PACKET_PAYLOAD
            await sender.send(data)
            held = b""
            while self._left:
                held += await self._scanned(self._left, scan)
            if size < MAX_PACKET_PAYLOAD:
                return
            if self._more:
                await self._begin_packet()

    async def _scanned(self, max_bytes: int, scan: LongStatementScanner | None) -> bytes:
        chunk = await self._chunk(max_bytes)
        if scan is not None:
            scan.feed(chunk.decode("latin-1"))
            if scan.several:
                raise SeveralStatements
        return chunk

    async def _next(self) -> bytes:
        """Read the next chunk of the command, or return b"" at its end."""
        while not self._left:
            if not self._more:
                return b""
            await self._begin_packet()
        return await self._chunk(self._left)

    async def _begin_packet(self) -> None:
        try:
            self._left = await self._client.read_header()
        except (ConnectionLost, RemoteProtocolError) as error:
            raise ClientGone from error
        self._more = self._left == MAX_PACKET_PAYLOAD
        self._announced += self._left
        if self._announced > MAX_UPLOAD_BYTES:
            self._left, self._more = 0, False
            raise EndlessCommand

    async def _chunk(self, max_bytes: int) -> bytes:
        try:
            chunk = await self._client.read_part(min(max_bytes, CHUNK_BYTES))
        except (ConnectionLost, RemoteProtocolError) as error:
            raise ClientGone from error
        self._left -= len(chunk)
        return chunk


class LongRequest:
    """A long request sends a command's beginning and then streams its upload, so it can be sent only once."""

    __slots__ = ("_request", "_scan", "_upload", "command")

    whole = False
    once = True

    def __init__(self, request: Request, upload: Upload, scan: LongStatementScanner | None = None) -> None:
        """Combine a request for a command's beginning with the rest of its upload.

        Args:
            request: the request that builds the beginning for a connection.
            upload: the rest of the command.
            scan: the scanner for a COM_QUERY, which has already read the beginning.
        """
        self._request = request
        self._upload = upload
        self._scan = scan
        self.command = request.command

    def on_response(self, connection: BackendConnection, data: bytes | bytearray) -> bytes | bytearray:
        """Pass the response's last chunk to the wrapped request, and note if the server disconnects."""
        error = connection.tracker.error
        if error is not None and error.errno == Errno.NET_PACKET_TOO_LARGE:
            connection.closed = True  # MariaDB disconnects rather than read the rest of the command
        return self._request.on_response(connection, data)

    @property
    def cut_short(self) -> bool:
        """Return whether the server has certainly not received the whole command."""
        return self._upload.cut_short

    async def payload_for(self, connection: BackendConnection) -> bytes:
        """Return the beginning of the command, built for this connection."""
        return await self._request.payload_for(connection)

    async def send(self, connection: BackendConnection, payload: bytes) -> bool:
        """Send the beginning and stream the rest; return false if the connection broke before the end.

        Raises: see `Upload.send`.
        """
        return await self._upload.send(connection, payload, self._scan)


class _Sender:
    """A sender drops data once the server is lost: the client reads no response until it has sent all."""

    __slots__ = ("_server", "lost")

    def __init__(self, server: PacketStream) -> None:
        self._server = server
        self.lost = False

    async def send(self, data: bytes) -> None:
        if not self.lost:
            try:
                await self._server.send_raw(data)
            except ConnectionLost:
                self.lost = True
