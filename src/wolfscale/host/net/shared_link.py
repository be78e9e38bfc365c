"""A shared link is one stream between two processes that multiplexes channels (`host.net.channels`).

A stream of its own costs a connection milliseconds of CPU time at both ends, and after a change of leader all
sessions need one at once. On a shared link a connection costs one frame, and the frames of one batch of the
event loop are sent together.

A frame consists of its kind (u8), the channel's number (u64) and the body's length (u16), all big-endian, and
the body. Only the side that has dialled opens channels. It never reuses a number, so frames for a closed
channel are dropped.

| kind | body |
|---|---|
| 0, open | a header for the code that serves the channel |
| 1, data | the channel's bytes |
| 2, window | the number of bytes that the receiver has read (u32) |
| 2, half-close | nothing. It has the kind of a window, which is how release 0.7.0 sends and reads it |
| 3, close | nothing |

No channel has the number 0. An idle link sends a window frame for it, so that the peer's machine has
something to acknowledge.
"""

import contextlib
import errno
import socket
import struct
from collections.abc import Callable
from select import EPOLLIN, EPOLLOUT

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.host.net.channels import Channel
from wolfscale.host.net.dead_peers import end_if_unresponsive, is_idle
from wolfscale.host.net.reactor import EventLoop
from wolfscale.host.net.streams import NOT_NOW, RECORD_BYTES, RECORDS, NonblockingStream

log = logs.logger("wolfscale.node.shared_link")

POLL_SECONDS = 0.25
"""A link checks this often whether the peer's machine is not responding."""
IDLE_MS = 400
"""After this long without a packet, a link sends the peer's machine something to acknowledge."""
MIN_UNRESPONSIVE_SECONDS = 2.0
"""TCP gets this long to repair a loss, however short the election timeout is: a link carries transactions."""
MARGIN_SECONDS = 1.0
"""The side that accepted a link waits this much longer for an unresponsive peer than the side
that dialled.
"""

_THIN_LINEAR_TIMEOUTS = 16
"""With this socket option (linux/tcp.h) the first retransmissions of a few packets do not back off."""
_OPEN, _DATA, _WINDOW, _CLOSE = range(4)
_HEAD = struct.Struct(">BQH")
_HEAD_BYTES = _HEAD.size


class SharedLink:
    """This object is one end of a shared link; it serves its channels from its creation until it is closed.

    Args:
        loop: a running event loop.
        stream: an open stream, which the link owns from now on.
        on_open: a function that gets the header and the stream of each channel that the peer opens, and must
            not block; None if this side opens the channels.

    Attributes:
        channels: the channels that this side has not closed, by number.
        ended: an event that is set when the link is closed.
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
        """These bytes are the beginning of an incomplete frame."""
        self._queued: list[bytes] = []
        self._unsent: memoryview | bytes = b""
        """These bytes did not fit into the socket's buffer; TLS requires a retry with the same bytes."""
        self._crowded = self._retired = False
        stream.on_closing = self._on_closing
        loop.watch(self._descriptor, self._receive)

    @property
    def takes_channels(self) -> bool:
        """Return whether the link can open new channels, because it is neither closed nor retired."""
        return not (self._retired or self.ended.is_set())

    def open(self, header: bytes, channel_class: type[Channel] = Channel) -> NonblockingStream:
        """Open a channel without waiting for the peer, which closes the channel if it does not accept it."""
        assert self.takes_channels
        number = self._newest = self._newest + 1
        channel = self.channels[number] = channel_class(self, number)
        self.put(number, header, _OPEN)
        return NonblockingStream(channel)

    def retire(self) -> None:
        """Close the link once its last channel has been closed."""
        self._retired = True
        self.call_soon(self._send)

    def close(self) -> None:
        """Close the link at once, which breaks all its channels."""
        self._stream.close(farewell=False)

    async def close_when_unresponsive(self, election_seconds: float) -> None:
        """Wait until the link has ended, and end it if the peer's machine stops responding.

        The leader ends a silent link to release locks. The proxy ends it first, after an election timeout:
        when a partition heals, no statement may be sent on a link that the leader has given up, or will give
        up before TCP's next retransmission. The outcome of such a statement would be unknown.

        Args:
            election_seconds: the cluster's election timeout.
        """
        margin = 0.0 if self._on_open is None else MARGIN_SECONDS
        timeout_ms = round((max(election_seconds, MIN_UNRESPONSIVE_SECONDS) + margin) * 1000)
        with contextlib.suppress(OSError):  # closed already
            self.plain_socket.setsockopt(socket.IPPROTO_TCP, _THIN_LINEAR_TIMEOUTS, 1)

        async def poll() -> None:
            while True:
                await sleep_aligned(POLL_SECONDS)
                end_if_unresponsive(self._stream, timeout_ms)
                if not (self._unsent or self._queued) and is_idle(self.plain_socket, IDLE_MS):
                    self.grant_window(0, 0)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(poll)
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
        """Send a channel's bytes at once, unless other channels' frames may be sent together with them."""
        frame = _HEAD.pack(kind, number, len(data)) + data
        if self._queued:
            self._queued.append(frame)  # the call that queued the first frame has scheduled `_send`
            return
        if self._unsent or self._loop.is_crowded():
            self._queued.append(frame)
        else:
            try:
                sent = self._socket.send(frame)
            except OSError:
                sent = 0  # `_send` meets the error again, where it can notify the other channels
            if sent == len(frame):
                return
            self._unsent = memoryview(frame)[sent:]
        self.call_soon(self._send)

    def grant_window(self, number: int, size: int) -> None:
        """Report to the peer that `size` bytes of a channel have been read, which reopens its send window."""
        self.put(number, size.to_bytes(4), _WINDOW)

    def half_close(self, number: int) -> None:
        """Notify the peer that a channel sends no more, but still receives."""
        self.put(number, b"", _WINDOW)

    def drop(self, number: int) -> None:
        """Notify the peer that a channel is closed, and forget the channel."""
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
        # A read returns one TLS record, which is often one response. A busy worker comes here only a few
        # times a second, so all sessions would queue in the socket if it stopped after a short one.
        left = RECORDS * RECORD_BYTES
        while left > 0 and not self.ended.is_set():
            try:
                data = self._socket.recv(RECORD_BYTES)
            except NOT_NOW:
                return
            except OSError:
                data = b""
            if not (data and self._take(self._beginning + data)):
                self.close()
                return
            left -= len(data)

    def _take(self, data: bytes) -> bool:
        """Dispatch received frames to their channels, and return False if a frame is invalid."""
        at, size = 0, len(data)
        while (start := at + _HEAD_BYTES) <= size:
            kind, number, length = _HEAD.unpack_from(data, at)
            if start + length > size:
                break
            at = start + length
            if kind != _DATA:
                if not self._take_control(kind, number, data[start:at]):
                    log.warning(
                        "closed a multiplexed connection after receiving an invalid frame",
                        kind=kind,
                        channel=number,
                    )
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
        elif kind not in (_WINDOW, _CLOSE):
            return False
        elif channel is not None and kind == _WINDOW and not rest:
            channel.on_half_close()
        elif channel is not None and kind == _WINDOW:
            channel.on_room(int.from_bytes(rest))
        elif channel is not None:
            channel.on_end()
        return True
