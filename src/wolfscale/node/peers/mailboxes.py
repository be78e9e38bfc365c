"""A Raft stream carries urgent messages, bulk messages in chunks, notices and histories (sans-IO).

Each frame's payload begins with a type byte. Appends are bulk messages: they stay in order and are split into
chunks. Heartbeats, votes and responses can pass between the chunks, so a slow network does not cost a leader
its followers. A full queue drops the newest message, which Raft later resends.
"""

from collections import deque
from collections.abc import Callable, Iterator

from wolfscale.host.net.frames import HEADER, FrameBuffer, FrameError
from wolfscale.raft.codec import decode_message, encode_message
from wolfscale.raft.history import History, decode_history, encode_history
from wolfscale.raft.messages import Append, InstallBase, Message
from wolfscale.raft.types import data_bytes

WHOLE, CHUNK, LAST_CHUNK, NOTICE, HISTORY, HURRY = range(6)

CHUNK_BYTES = 64 * 1024
BATCH_BYTES = 128 * 1024
"""About this many bytes are passed to TLS at once; a heartbeat waits for at most one such batch."""

MAX_MESSAGE_BYTES = 32 * 1024 * 1024
"""A message reassembled from chunks may be at most this long; an entry is a few MiB at most."""

MAX_NOTICE_BYTES = 64 * 1024
MAX_URGENT = 4096
MAX_BULK_BYTES = 16 * 1024 * 1024
"""A peer's bulk queue holds at most this many bytes, twice Raft's window for a follower."""

_BULK = (Append, InstallBase)

MAX_KEPT = 16
"""This many urgent messages, such as a starting cluster's votes, are kept for a disconnected peer."""


class SharedEncoder:
    """The encoder caches its last result, so that a message for several peers is encoded only once."""

    __slots__ = ("_data", "_message")

    def __init__(self) -> None:
        self._message: Message | None = None
        self._data = b""

    def encode(self, message: Message) -> bytes:
        """Return the encoded message, reusing the last result for the same message object."""
        if message is not self._message:
            self._message, self._data = message, encode_message(message)
        return self._data


class Outbox:
    """An outbox queues the messages for one peer, and turns them into batches of frames."""

    __slots__ = (
        "_bulk",
        "_bulk_bytes",
        "_chunks",
        "_encode",
        "_history",
        "_hurry",
        "_notice",
        "_urgent",
        "connected",
        "dropped",
    )

    def __init__(self, encode: Callable[[Message], bytes] = encode_message) -> None:
        self._encode = encode
        self._urgent: deque[Message] = deque()
        self._bulk: deque[tuple[Message, int]] = deque()
        self._bulk_bytes = 0
        self._chunks: Iterator[tuple[int, memoryview]] | None = None
        self._notice: bytes | None = None
        self._history: History | None = None
        self._hurry = False
        self.connected = False
        self.dropped = 0
        """This many messages were dropped because the queue was full or the peer was disconnected."""

    def put(self, message: Message) -> None:
        """Queue a message, or drop it if the queue is full; bulk messages also need a connected peer."""
        if isinstance(message, _BULK):
            size = _entries_bytes(message)
            if not self.connected or self._bulk_bytes + size > MAX_BULK_BYTES:
                self.dropped += 1
                return
            self._bulk_bytes += size
            self._bulk.append((message, size))
        elif not self.connected:
            if len(self._urgent) >= MAX_KEPT:
                self._urgent.popleft()
                self.dropped += 1
            self._urgent.append(message)
        elif len(self._urgent) < MAX_URGENT:
            self._urgent.append(message)
        else:
            self.dropped += 1

    def put_notice(self, notice: bytes) -> None:
        """Queue a notice, replacing any notice that has not been sent yet."""
        self._notice = notice

    def put_history(self, history: History) -> None:
        """Queue the log's history ahead of everything else, replacing one that has not been sent yet."""
        self._history = history

    def put_hurry(self) -> None:
        """Queue the empty frame that asks a leader to announce its commits, if the peer is connected."""
        self._hurry = self.connected

    def disconnect(self) -> None:
        """Drop the messages that were queued for a connection that has closed."""
        self.connected = self._hurry = False
        self.dropped += len(self._urgent) + len(self._bulk)
        self._urgent.clear()
        self._bulk.clear()
        self._bulk_bytes = 0
        self._chunks = self._history = None

    @property
    def empty(self) -> bool:
        """Return whether the outbox has nothing to send."""
        return not (
            self._urgent
            or self._bulk
            or self._history
            or self._hurry
            or self._chunks is not None
            or self._notice is not None
        )

    def batch(self) -> bytes:
        """Dequeue the next frames: all urgent messages, then bulk messages up to about `BATCH_BYTES`."""
        out: list[bytes | memoryview] = []
        size = 0
        if self._history is not None:
            size += _write(out, HISTORY, encode_history(self._history))
            self._history = None
        if self._hurry:
            size += _write(out, HURRY, b"")
            self._hurry = False
        while self._urgent:
            size += _write(out, WHOLE, encode_message(self._urgent.popleft()))
        if self._notice is not None:
            size += _write(out, NOTICE, self._notice)
            self._notice = None
        while size < BATCH_BYTES:
            if self._chunks is None:
                if not self._bulk:
                    break
                message, message_bytes = self._bulk.popleft()
                self._bulk_bytes -= message_bytes
                data = self._encode(message)
                if len(data) <= CHUNK_BYTES:
                    size += _write(out, WHOLE, data)
                    continue
                self._chunks = _chunks(data)
            chunk = next(self._chunks, None)
            if chunk is None:
                self._chunks = None
            else:
                size += _write(out, *chunk)
        return b"".join(out)


class Inbox:
    """An inbox reassembles messages and notices from one peer's incoming bytes."""

    __slots__ = ("_frames", "_partial", "_partial_bytes", "history", "hurry", "notice")

    def __init__(self) -> None:
        self._frames = FrameBuffer(1 + max(CHUNK_BYTES, MAX_NOTICE_BYTES))
        self._partial: list[memoryview] = []
        self._partial_bytes = 0
        self.notice: bytes | None = None
        """The peer's newest notice waits here; the consumer resets the attribute to None."""
        self.history: History | None = None
        """The peer's newest history waits here in the same way."""
        self.hurry = False
        """The peer has asked for commits to be announced; the consumer clears the flag."""

    def feed(self, data: bytes | bytearray) -> list[Message]:
        """Consume received bytes, and return the messages that they complete.

        Raises:
            FrameError: a frame is malformed.
            BadMessage: a message is malformed.
        """
        messages: list[Message] = []
        for payload in self._frames.feed(data):
            kind = payload[0] if payload else -1
            if kind == WHOLE:
                messages.append(decode_message(payload[1:]))
            elif kind in {CHUNK, LAST_CHUNK}:
                self._partial.append(memoryview(payload)[1:])
                self._partial_bytes += len(payload)
                if self._partial_bytes > MAX_MESSAGE_BYTES:
                    raise FrameError(f"a message of more than {MAX_MESSAGE_BYTES} bytes")
                if kind == LAST_CHUNK:
                    messages.append(decode_message(b"".join(self._partial)))
                    self._partial.clear()
                    self._partial_bytes = 0
            elif kind == NOTICE:
                self.notice = payload[1:]
            elif kind == HISTORY:
                self.history = decode_history(payload[1:])
            elif kind == HURRY:
                self.hurry = True
            else:
                raise FrameError(f"a frame of unknown kind {kind}")
        return messages


def _entries_bytes(message: Append | InstallBase) -> int:
    if isinstance(message, InstallBase):
        return 1024
    return data_bytes(message.entries) + 64 * (1 + len(message.entries))


def _write(out: list[bytes | memoryview], kind: int, data: bytes | memoryview) -> int:
    """Append a frame to `out`, and return the frame's length."""
    out += (HEADER.pack(1 + len(data)), bytes((kind,)), data)
    return HEADER.size + 1 + len(data)


def _chunks(data: bytes) -> Iterator[tuple[int, memoryview]]:
    """Yield the kind and content of each frame of a long message."""
    view = memoryview(data)
    for at in range(0, len(data), CHUNK_BYTES):
        kind = CHUNK if at + CHUNK_BYTES < len(data) else LAST_CHUNK
        yield kind, view[at : at + CHUNK_BYTES]
