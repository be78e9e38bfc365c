"""A session's socket to the leader, which says with each answer how far the log is committed.

So an answer need not wait until this node has heard from the log that a majority holds what it tells of. The
leader puts a head before everything that its MariaDB sends. The other direction is as MariaDB has it.
"""

import struct

from wolfscale.net.channels import Carrier, Channel
from wolfscale.net.streams import NonblockingStream

_HEAD = struct.Struct(">QI")
_HEAD_BYTES = _HEAD.size


def confirmed(data: bytes, committed_sequence: int) -> bytes:
    """What the leader's MariaDB has sent, with its head.

    Args:
        data: some bytes.
        committed_sequence: the newest GTID sequence that was committed in the leader's term when they came.
    """
    return _HEAD.pack(committed_sequence, len(data)) + data


class Heads:
    """Takes the heads out of a stream (sans-IO).

    Attributes:
        committed_sequence: what the newest one said.
    """

    __slots__ = ("_beginning", "_left", "committed_sequence")

    def __init__(self) -> None:
        self.committed_sequence = 0
        self._beginning = b""
        """Of a head that has not come whole."""
        self._left = 0
        """Bytes that belong to the newest head."""

    def feed(self, data: bytes) -> bytes:
        """What MariaDB has sent of these bytes; perhaps nothing."""
        if not self._left and not self._beginning and len(data) > _HEAD_BYTES:
            committed, size = _HEAD.unpack_from(data)
            if size == len(data) - _HEAD_BYTES:
                self.committed_sequence = committed
                return data[_HEAD_BYTES:]  # one whole answer, as nearly always
        parts, data = [], self._beginning + data
        self._beginning = b""
        while data:
            if not self._left:
                if len(data) < _HEAD_BYTES:
                    self._beginning = data
                    break
                self.committed_sequence, self._left = _HEAD.unpack_from(data)
                data = data[_HEAD_BYTES:]
            parts.append(data[: self._left])
            data = data[self._left :]
            self._left -= len(parts[-1])
        return b"".join(parts)


class ConfirmedChannel(Channel):
    """A channel of a shared link that takes the heads out of what it receives."""

    __slots__ = ("heads",)

    def __init__(self, carrier: Carrier, number: int) -> None:
        super().__init__(carrier, number)
        self.heads = Heads()

    def recv(self, size: int) -> bytes:
        """As `Channel`."""
        while data := Channel.recv(self, size):  # `super()` would cost as much as the rest
            if data := self.heads.feed(data):
                break
        return data


def heads_of(stream: object) -> Heads | None:
    """What the leader says with its answers on a stream; None: nothing."""
    sock = stream.socket if isinstance(stream, NonblockingStream) else None
    return sock.heads if isinstance(sock, ConfirmedChannel) else None
