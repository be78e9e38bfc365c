"""What runs over a raft stream: urgent messages, bulk messages in chunks, notices (sans-IO).

Each frame's payload begins with one byte that says what it is. Appends are bulk: they keep their order
among each other and are cut into chunks, between which heartbeats, votes and answers pass, so that a
slow line does not cost a leader its followers. A full queue drops what is newest: Raft sends again.
"""

from collections import deque
from collections.abc import Callable, Iterator

from wolfscale.net.frames import HEADER, FrameBuffer, FrameError
from wolfscale.raft.codec import decode_message, encode_message
from wolfscale.raft.messages import Append, InstallBase, Message
from wolfscale.raft.types import data_bytes

WHOLE, CHUNK, LAST_CHUNK, NOTICE = range(4)

CHUNK_BYTES = 64 * 1024
BATCH_BYTES = 128 * 1024
"""What is handed to TLS at once; a heartbeat waits for at most one such batch."""

MAX_MESSAGE_BYTES = 32 * 1024 * 1024
"""The longest message that is put together from chunks; an entry is a few MiB at most."""

MAX_NOTICE_BYTES = 64 * 1024
MAX_URGENT = 4096
MAX_BULK_BYTES = 16 * 1024 * 1024
"""Twice what Raft has in flight to a follower."""

_BULK = (Append, InstallBase)

MAX_KEPT = 16
"""Urgent messages kept for a peer that is not connected: the votes of a cluster that starts."""


class SharedEncoder:
    """Encodes a message once that several peers get, one after the other."""

    __slots__ = ("_data", "_message")

    def __init__(self) -> None:
        self._message: Message | None = None
        self._data = b""

    def encode(self, message: Message) -> bytes:
        """The message's bytes."""
        if message is not self._message:
            self._message, self._data = message, encode_message(message)
        return self._data


class Outbox:
    """One peer's outgoing messages, queued and cut into batches of frames."""

    __slots__ = ("_bulk", "_bulk_bytes", "_chunks", "_encode", "_notice", "_urgent", "connected", "dropped")

    def __init__(self, encode: Callable[[Message], bytes] = encode_message) -> None:
        self._encode = encode
        self._urgent: deque[Message] = deque()
        self._bulk: deque[tuple[Message, int]] = deque()
        self._bulk_bytes = 0
        self._chunks: Iterator[tuple[int, memoryview]] | None = None
        self._notice: bytes | None = None
        self.connected = False
        self.dropped = 0
        """Messages that were not sent because the queue was full or nobody was connected."""

    def put(self, message: Message) -> None:
        """Queue a message, or drop it."""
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
        """Queue a notice in place of one that has not been sent yet."""
        self._notice = notice

    def disconnect(self) -> None:
        """Forget what was meant for a connection that is gone."""
        self.connected = False
        self.dropped += len(self._urgent) + len(self._bulk)
        self._urgent.clear()
        self._bulk.clear()
        self._bulk_bytes = 0
        self._chunks = None

    @property
    def empty(self) -> bool:
        """Whether there is nothing to send."""
        return not (self._urgent or self._bulk or self._chunks is not None or self._notice is not None)

    def batch(self) -> bytes:
        """Take the next frames off the queue: everything urgent, then bulk, about `BATCH_BYTES` in all."""
        out: list[bytes | memoryview] = []
        size = 0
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
    """One peer's incoming bytes, put together again."""

    __slots__ = ("_frames", "_partial", "_partial_bytes", "notice")

    def __init__(self) -> None:
        self._frames = FrameBuffer(1 + max(CHUNK_BYTES, MAX_NOTICE_BYTES))
        self._partial: list[memoryview] = []
        self._partial_bytes = 0
        self.notice: bytes | None = None
        """The newest notice; whoever takes it sets None."""

    def feed(self, data: bytes | bytearray) -> list[Message]:
        """The messages that are complete with these bytes.

        Raises:
            FrameError: the frames make no sense.
            BadMessage: a message makes no sense.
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
            else:
                raise FrameError(f"a frame of unknown kind {kind}")
        return messages


def _entries_bytes(message: Append | InstallBase) -> int:
    if isinstance(message, InstallBase):
        return 1024
    return data_bytes(message.entries) + 64 * (1 + len(message.entries))


def _write(out: list[bytes | memoryview], kind: int, data: bytes | memoryview) -> int:
    """Add a frame; its length."""
    out += (HEADER.pack(1 + len(data)), bytes((kind,)), data)
    return HEADER.size + 1 + len(data)


def _chunks(data: bytes) -> Iterator[tuple[int, memoryview]]:
    """The kind and content of each frame of a long message."""
    view = memoryview(data)
    for at in range(0, len(data), CHUNK_BYTES):
        kind = CHUNK if at + CHUNK_BYTES < len(data) else LAST_CHUNK
        yield kind, view[at : at + CHUNK_BYTES]
