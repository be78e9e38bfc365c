"""One stream between two processes that carries many connections, its channels (`wolfscale.net.channels`).

A stream of its own costs a connection milliseconds of computing at both ends, and after a change of leader
all sessions want one at once. Here it costs a frame, and what is sent in one turn of the loop goes together.

A frame is, big-endian: its kind (u8), the channel's number (u64), the length of the rest (u16), the rest.
Only the side that has dialled opens channels; it gives no number twice, so frames for one that is closed are
dropped.

| kind | the rest |
|---|---|
| 0, open | a header for whoever serves the channel |
| 1, data | its bytes |
| 2, room | how many bytes were taken (u32) |
| 3, close | nothing |

No channel has the number 0. Room for it is sent on an idle link, for the other machine to acknowledge.
"""

import contextlib
import errno
import socket
import struct
from collections.abc import Callable
from select import EPOLLIN, EPOLLOUT

import trio

from wolfscale import logs
from wolfscale.net.channels import Channel
from wolfscale.net.dead_peers import end_if_silent, is_idle
from wolfscale.net.reactor import EventLoop
from wolfscale.net.streams import NOT_NOW, RECORD_BYTES, RECORDS, NonblockingStream
from wolfscale.net.timers import sleep_aligned

log = logs.logger("wolfscale.node.shared_link")

POLL_SECONDS = 0.25
"""Between two looks whether the other machine is silent."""
IDLE_MS = 400
"""After so long without a packet the other machine is sent something to acknowledge."""
MIN_SILENT_SECONDS = 2.0
"""However short the election timeout is, TCP has so long to repair a loss: a link carries transactions."""
MARGIN_SECONDS = 1.0
"""The side that was dialled waits so much longer than the other."""

_THIN_LINEAR_TIMEOUTS = 16
"""TCP_THIN_LINEAR_TIMEOUTS (linux/tcp.h): the first retransmissions of a few packets do not back off."""
_OPEN, _DATA, _ROOM, _CLOSE = range(4)
_HEAD = struct.Struct(">BQH")
_HEAD_BYTES = _HEAD.size


class SharedLink:
    """One end of it; it serves from when it is made until it is closed.

    Args:
        loop: runs.
        stream: open; the link's from now on.
        on_open: gets header and stream of each channel that the other side opens, and must not block; None:
            this side opens them.

    Attributes:
        channels: those that this side has not closed, by their numbers.
        ended: set when it is closed.
    """

    def __init__(
        self,
        loop: EventLoop,
        stream: NonblockingStream,
        on_open: Callable[[bytes, NonblockingStream], None] | None = None,
    ) -> None:
        self.channels: dict[int, Channel] = {}
        self.ended = trio.Event()
        self.plain_socket = stream.plain_socket
        self.call_soon = loop.call_soon
        self._loop = loop
        self._stream = stream
        self._socket = stream.socket
        self._descriptor = stream.socket.fileno()
        self._on_open = on_open
        self._newest = 0
        self._beginning = b""
        """Of a frame that has not come whole."""
        self._queued: list[bytes] = []
        self._unsent: memoryview | bytes = b""
        """What the socket had no room for; TLS wants the same bytes again."""
        self._crowded = self._retired = False
        stream.on_closing = self._on_closing
        loop.watch(self._descriptor, self._receive)

    @property
    def takes_channels(self) -> bool:
        """Whether it is neither closed nor about to be."""
        return not (self._retired or self.ended.is_set())

    def open(self, header: bytes, channel_class: type[Channel] = Channel) -> NonblockingStream:
        """Open a channel; nothing is waited for. The other side closes one that it does not take."""
        assert self.takes_channels
        number = self._newest = self._newest + 1
        channel = self.channels[number] = channel_class(self, number)
        self.put(number, header, _OPEN)
        return NonblockingStream(channel)

    def retire(self) -> None:
        """Close when the last channel has been closed."""
        self._retired = True
        self.call_soon(self._send)

    def close(self) -> None:
        """Close at once: all channels are broken."""
        self._stream.close(farewell=False)

    async def close_when_silent(self, election_seconds: float) -> None:
        """Return when the link has ended, and end it if the other machine falls silent.

        The leader's end does so to release locks. The proxy's end does so first, after an election timeout:
        when a partition heals, no statement is to be sent on a link that the leader has given up, or will
        give up before TCP's next retransmission. Its outcome would be unknown.

        Args:
            election_seconds: the cluster's election timeout.
        """
        margin = 0.0 if self._on_open is None else MARGIN_SECONDS
        silent_ms = round((max(election_seconds, MIN_SILENT_SECONDS) + margin) * 1000)
        with contextlib.suppress(OSError):  # closed already
            self.plain_socket.setsockopt(socket.IPPROTO_TCP, _THIN_LINEAR_TIMEOUTS, 1)

        async def look() -> None:
            while True:
                await sleep_aligned(POLL_SECONDS)
                end_if_silent(self._stream, silent_ms)
                if not (self._unsent or self._queued) and is_idle(self.plain_socket, IDLE_MS):
                    self.grant_window(0, 0)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(look)
            await self.ended.wait()
            nursery.cancel_scope.cancel()

    def _on_closing(self) -> None:
        self._loop.forget(self._descriptor)
        self.ended.set()
        self._queued, self._unsent = [], b""
        for channel in list(self.channels.values()):
            channel.on_end(errno.ECONNRESET)

    # Sending

    def put(self, number: int, data: bytes | bytearray | memoryview, kind: int = _DATA) -> None:
        """Send a channel's bytes: at once, unless there may be others' to go with them."""
        frame = _HEAD.pack(kind, number, len(data)) + data
        if self._queued:
            self._queued.append(frame)  # whoever has queued the first has seen to their sending
            return
        if self._unsent or self._loop.is_crowded():
            self._queued.append(frame)
        else:
            try:
                sent = self._socket.send(frame)
            except OSError:
                sent = 0  # `_send` meets it again, where the other channels may be told
            if sent == len(frame):
                return
            self._unsent = memoryview(frame)[sent:]
        self.call_soon(self._send)

    def grant_window(self, number: int, size: int) -> None:
        """Say that so many of those that came have been taken."""
        self.put(number, size.to_bytes(4), _ROOM)

    def drop(self, number: int) -> None:
        """Say that a channel is closed, and forget it."""
        del self.channels[number]
        self.put(number, b"", _CLOSE)
        if self._retired:
            self.call_soon(self._send)

    def _send(self) -> None:
        try:
            while self._unsent or self._queued:
                if not self._unsent:
                    self._unsent, self._queued = memoryview(b"".join(self._queued)), []
                self._unsent = self._unsent[self._socket.send(self._unsent) :]
        except NOT_NOW:
            if not self._crowded:
                self._crowded = True
                self._loop.watch(self._descriptor, self._send_and_receive, EPOLLIN | EPOLLOUT)
            return
        except OSError:
            self.close()
            return
        if self._retired and not self.channels:
            self.close()
        elif self._crowded and not self.ended.is_set():
            self._crowded = False
            self._loop.watch(self._descriptor, self._receive)

    def _send_and_receive(self) -> None:
        self._receive()
        self._send()

    # Receiving

    def _receive(self) -> None:
        for _ in range(RECORDS):
            try:
                data = self._socket.recv(RECORD_BYTES)
            except NOT_NOW:
                return
            except OSError:
                data = b""
            if not (data and self._take(self._beginning + data)):
                self.close()
                return
            if len(data) < RECORD_BYTES:
                return

    def _take(self, data: bytes) -> bool:
        """Give the channels their frames; false: one makes no sense."""
        at, size = 0, len(data)
        while (start := at + _HEAD_BYTES) <= size:
            kind, number, length = _HEAD.unpack_from(data, at)
            if start + length > size:
                break
            at = start + length
            if kind != _DATA:
                if not self._take_control(kind, number, data[start:at]):
                    log.warning("closed a shared link on which nonsense came", kind=kind, channel=number)
                    return False
            elif length and (channel := self.channels.get(number)) is not None:
                channel.on_data(data[start:at])
        self._beginning = data[at:]
        return True

    def _take_control(self, kind: int, number: int, rest: bytes) -> bool:
        channel = self.channels.get(number)
        if kind == _OPEN and self._on_open is not None and number > self._newest:
            self._newest = number
            channel = self.channels[number] = Channel(self, number)
            self._on_open(rest, NonblockingStream(channel))
        elif kind not in (_ROOM, _CLOSE):
            return False
        elif channel is not None and kind == _ROOM:
            channel.on_room(int.from_bytes(rest))
        elif channel is not None:
            channel.on_end()
        return True
