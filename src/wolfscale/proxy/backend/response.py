"""This module forwards one response from a backend to the client.

It is the hot loop, and is kept small so that it can be replaced. Every chunk but the last is sent as it
arrives. The last chunk is returned to the caller, because an OK may be sent only after the log has committed
the transaction.
"""

from collections.abc import Awaitable, Callable

from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD, Capability, Status
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.framing import header, packet
from wolfscale.mysql.results import ERROR_HEADER, rewrite_ok
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import CommandCutShort

FILE_PART_BYTES = 1 << 16
"""At most this much of a LOAD DATA LOCAL file is in memory at a time."""
_HEADER = 4
_END_BYTES = 32
"""This many bytes hold a row with one integer, and the packet that ends its result."""
_CURSOR_EXISTS = int(Status.CURSOR_EXISTS)
_CURSOR_OR_MORE = _CURSOR_EXISTS | int(Status.MORE_RESULTS_EXISTS)
_STATE_CHANGED = int(Status.SESSION_STATE_CHANGED)


class ClientGone(Exception):
    """The client's connection broke during a response, which ends the session."""


class PartlySent(Exception):
    """A response has failed after a part of it had reached the client, so no error packet can follow."""


class Rewriter:
    """A rewriter removes session tracking from one response, for a client that did not ask for it.

    It works on packets, however the bytes are chunked, and rebuilds only the small OK and EOF packets.
    """

    __slots__ = (
        "_capabilities",
        "_client",
        "_continued",
        "_definitions",
        "_deprecates_eof",
        "_opens_cursor",
        "_rest",
        "_state",
    )

    def __init__(
        self,
        capabilities: int,
        client_capabilities: int,
        *,
        opens_cursor: bool = False,
        fetches: bool = False,
    ) -> None:
        """Begin to rewrite a response.

        Args:
            capabilities: the capability flags of the connection to the server.
            client_capabilities: the client's capability flags.
            opens_cursor: the command is a COM_STMT_EXECUTE that asks for a cursor.
            fetches: the command is COM_STMT_FETCH, whose response begins with rows.
        """
        self._capabilities = capabilities
        self._opens_cursor = opens_cursor
        self._client = client_capabilities
        self._deprecates_eof = bool(capabilities & Capability.DEPRECATE_EOF)
        self._rest = b""
        self._continued = False
        self._state = "rows" if fetches else "first"
        self._definitions = 0

    def feed(self, data: bytes | bytearray) -> bytes:
        """Return the data with OK and EOF packets rebuilt, keeping an incomplete packet for the next call."""
        data = self._rest + bytes(data)
        parts: list[bytes] = []
        position, end = 0, len(data)
        while position + _HEADER <= end:
            length = int.from_bytes(data[position : position + 3], "little")
            after = position + _HEADER + length
            if after > end:
                break
            raw = data[position:after]
            if self._continued or not length:
                self._continued = length == MAX_PACKET_PAYLOAD
                parts.append(raw)
            else:
                parts.append(self._packet(raw))
                self._continued = length == MAX_PACKET_PAYLOAD
            position = after
        self._rest = data[position:]
        return b"".join(parts)

    def leave_rows(self) -> bytes | None:
        """Return the kept bytes if only rows and an EOF packet remain of a single result; else None."""
        return self._rest if self._state == "rows" and not self._deprecates_eof else None

    def _packet(self, raw: bytes) -> bytes:
        payload = raw[_HEADER:]
        first = payload[0]
        if self._state == "first":
            if first == 0x00:
                return self._ok(raw)
            if first not in (0xFF, 0xFB, 0xFE):
                self._definitions = _column_count(payload)
                self._state = "definitions"
        elif self._state == "definitions":
            if self._definitions:
                self._definitions -= 1
                if not self._definitions and self._deprecates_eof:
                    self._state = "rows"
            elif first == 0xFE:  # the EOF after the definitions
                status = int.from_bytes(payload[3:5], "little")
                has_no_rows = self._opens_cursor and status & _CURSOR_OR_MORE == _CURSOR_EXISTS
                self._state = "first" if has_no_rows else "rows"
                return self._eof(raw)
        elif first == 0xFE and (self._deprecates_eof or len(payload) < 9):
            self._state = "first"
            return self._ok(raw) if self._deprecates_eof else self._eof(raw)
        return raw

    def _eof(self, raw: bytes) -> bytes:
        return _eof_without_tracking(raw, self._capabilities, self._client)

    def _ok(self, raw: bytes) -> bytes:
        return _ok_without_tracking(raw, self._capabilities, self._client)


def _column_count(payload: bytes) -> int:
    if payload[0] == 0xFC and len(payload) >= 3:
        return int.from_bytes(payload[1:3], "little")
    return payload[0]


def without_tracking(
    connection: BackendConnection, data: bytes | bytearray, client_capabilities: int
) -> bytes | bytearray:
    """Remove session tracking from the last chunk of a response that has a single result.

    Args:
        connection: the connection whose tracker has seen the response.
        data: the last chunk.
        client_capabilities: the client's capability flags, which must not include DEPRECATE_EOF.
    """
    tracker = connection.tracker
    if tracker.error is not None:
        return data
    if tracker.columns or tracker.rows:
        return _eof_without_tracking(bytes(data), connection.capabilities, client_capabilities)
    if len(data) > 10 and data[4] == 0 and len(data) == _HEADER + (data[0] | data[1] << 8 | data[2] << 16):
        return _ok_without_tracking(bytes(data), connection.capabilities, client_capabilities)
    return data


def _ok_without_tracking(raw: bytes, received_with: int, sent_with: int) -> bytes:
    """Apply `rewrite_ok` to an OK packet that includes its header."""
    return packet(rewrite_ok(raw[_HEADER:], received_with, sent_with), raw[3])


def _eof_without_tracking(data: bytes, received_with: int, sent_with: int) -> bytes:
    """Clear SESSION_STATE_CHANGED in data that ends with an EOF packet, whose last two bytes are status."""
    if not (received_with ^ sent_with) & Capability.SESSION_TRACK:
        return data
    return b"%b%c" % (data[:-1], data[-1] & ~(_STATE_CHANGED >> 8))


def without_error(data: bytes | bytearray, error: ServerError) -> tuple[bytes, int] | None:
    """Remove the error packet from the end of a response.

    Args:
        data: the response's last chunk.
        error: the error that the response ends with.

    Returns:
        The bytes before the error packet and its sequence number, or None if it began in an earlier chunk.
    """
    start = data.rfind(bytes((ERROR_HEADER,)) + error.errno.to_bytes(2, "little") + b"#") - _HEADER
    if start < 0 or int.from_bytes(data[start : start + 3], "little") != len(data) - start - _HEADER:
        return None
    return bytes(data[:start]), data[start + 3]


async def relay_response(
    backend: BackendConnection,
    client: PacketStream,
    feed: Callable[[bytes | bytearray], bytes | bytearray],
    *,
    whole: bool = False,
    first: bytes | bytearray | None = None,
    sent: bool = False,
    check: Callable[[], Awaitable[None]] | None = None,
) -> tuple[bytes | bytearray, bool]:
    """Forward a response to the client, except for its last chunk.

    Args:
        backend: the connection whose tracker has begun the command.
        client: the stream that gets the response.
        feed: a function that gives a chunk to the tracker, and returns what the client gets for it.
        whole: return the response in one piece, for a short response that the caller will change.
        first: a chunk that `feed` has already returned.
        sent: the client has already received part of the response.
        check: a function that is awaited between `feed` and the client, and may raise.

    Returns:
        The unsent last chunk, and whether anything was sent before it. A LOAD DATA LOCAL file request does
        not count, because any kind of response may follow the file.

    Raises:
        ConnectionLost: the backend is gone, and the client has received nothing of the response.
        RemoteProtocolError: the backend broke the protocol; treat it as gone.
        PartlySent: either has happened after the client had received part of the response.
        ClientGone: the client is gone.
    """
    tracker = backend.tracker
    collected = bytearray()
    while True:
        if first is not None:
            data, first = first, None
        else:
            try:
                data = feed(await backend.packets.receive_raw())
            except (ConnectionLost, RemoteProtocolError) as error:
                if sent:
                    raise PartlySent from error
                raise
        if check is not None:
            await check()
        if collected or (whole and not tracker.done):
            collected += data
            data = collected
        if tracker.done:
            backend.response_end = data[-_END_BYTES:]
            return data, sent
        if data and not whole:
            try:
                await client.send_raw(data)
            except ConnectionLost as error:
                raise ClientGone from error
            sent = True
        if tracker.awaiting_client:
            await _relay_file(backend, client)
            sent = False


async def _relay_file(backend: BackendConnection, client: PacketStream) -> None:
    """Forward the client's LOAD DATA LOCAL packets as they arrive, up to the empty packet.

    If the backend is lost, the rest of the file is still read, because the client's next command follows it.

    Raises:
        CommandCutShort: the backend was lost before the end of the file, so it has loaded nothing.
        ConnectionLost: the backend was lost, and may have received the end of the file.
        ClientGone: the client is gone.
    """
    lost: ConnectionLost | None = None
    continued = False
    while True:
        try:
            left = length = await client.read_header()
            data = header(length, client.next_sequence - 1)
            while left:
                part = await client.read_part(min(left, FILE_PART_BYTES))
                left -= len(part)
                # No part waits for the next, or the server would take a slow client for one that has stalled.
                lost = lost or await _send(backend, data + part)
                data = b""
        except (ConnectionLost, RemoteProtocolError) as error:
            raise ClientGone from error
        if lost is not None and not length and not continued:
            raise CommandCutShort("the connection broke in the middle of the client's file") from lost
        if data:
            lost = lost or await _send(backend, data)
        # An empty packet after a full one ends only that payload, not the file.
        if not length and not continued:
            break
        continued = length == MAX_PACKET_PAYLOAD
    if lost is not None:
        raise lost


async def _send(backend: BackendConnection, data: bytes) -> ConnectionLost | None:
    try:
        await backend.packets.send_raw(data)
    except ConnectionLost as error:
        return error
    return None
