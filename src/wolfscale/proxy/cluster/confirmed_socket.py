"""A session's channel to the leader carries the log's commit position with each response.

So a response need not wait until this node learns from the log that a majority holds its transaction. The
leader puts a header before everything that its MariaDB sends. Bytes towards the leader are unchanged.

A header without data tells each new value of `Progress.redefined`. For a proxy that asks at its login,
another one with the highest bit set tells each new `Progress.definitions_version`. `WITHHELD` is the last
header of a stream whose last command MariaDB has not got.
"""

import struct
import weakref

from wolfscale.host.net.channels import Carrier, Channel
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.proxy.cluster.progress import Progress

_HEAD = struct.Struct(">QI")
_HEAD_BYTES = _HEAD.size
_IS_VERSION = 1 << 63
_IS_WITHHELD = (1 << 64) - 1
WITHHELD = _HEAD.pack(_IS_WITHHELD, 0)
"""A proxy of 0.7.0 takes this header for a version that no definitions have, and finds the stream's end."""


def confirmed(data: bytes, committed_sequence: int) -> bytes:
    """Prefix bytes from the leader's MariaDB with a header that holds the commit position.

    Args:
        data: the bytes from MariaDB.
        committed_sequence: the newest GTID sequence committed in the leader's term when the bytes arrived.
    """
    return _HEAD.pack(committed_sequence, len(data)) + data


class Confirmer:
    """A confirmer puts the headers before the bytes of one stream, on the leader of a term."""

    __slots__ = ("_progress", "_redefined", "_term", "_version")

    def __init__(self, progress: Progress, term: int, *, versions: bool = False) -> None:
        self._progress, self._term = progress, term
        self._redefined = -1
        self._version = 0 if versions else None

    def confirm(self, data: bytes) -> bytes:
        """Return some bytes, which must not be empty, behind the positions of this moment."""
        committed, redefined, version = self._progress.for_response(self._term)
        data = _HEAD.pack(committed, len(data)) + data
        if redefined != self._redefined:
            self._redefined, data = redefined, confirmed(b"", redefined) + data
        if version != self._version and self._version is not None:
            self._version, data = version, confirmed(b"", _IS_VERSION | version) + data
        return data


class Heads:
    """This parser removes the leader's commit-position headers from a stream. It does no I/O.

    Attributes:
        committed_sequence: the GTID sequence in the newest header.
        redefined_sequence: the newest value of `Progress.redefined`.
        definitions_version: the newest version of the definitions; 0 if the leader tells none.
        is_withheld: the leader has ended the stream, and MariaDB has not got the last bytes that were sent.
    """

    __slots__ = (
        *("_beginning", "_left", "committed_sequence", "definitions_version", "redefined_sequence"),
        "is_withheld",
    )

    def __init__(self) -> None:
        self.is_withheld = False
        self.committed_sequence = self.definitions_version = self.redefined_sequence = 0
        self._beginning = b""
        """These bytes are the beginning of a header that is still incomplete."""
        self._left = 0
        """This many bytes of the newest header's data have yet to arrive."""

    def feed(self, data: bytes) -> bytes:
        """Strip the headers from received bytes, and return MariaDB's own bytes, which may be none."""
        if not self._left and not self._beginning and len(data) > _HEAD_BYTES:
            committed, size = _HEAD.unpack_from(data)
            if size == len(data) - _HEAD_BYTES:
                self.committed_sequence = committed
                return data[_HEAD_BYTES:]  # one whole response, as nearly always
        parts, data = [], self._beginning + data
        self._beginning = b""
        while data:
            if not self._left:
                if len(data) < _HEAD_BYTES:
                    self._beginning = data
                    break
                number, self._left = _HEAD.unpack_from(data)
                if self._left:
                    self.committed_sequence = number
                elif number == _IS_WITHHELD:
                    self.is_withheld = True
                elif number & _IS_VERSION:
                    self.definitions_version = number ^ _IS_VERSION
                else:
                    self.redefined_sequence = number
                data = data[_HEAD_BYTES:]
            parts.append(data[: self._left])
            data = data[self._left :]
            self._left -= len(parts[-1])
        return b"".join(parts)


class ConfirmedChannel(Channel):
    """This channel of a shared link strips the commit-position headers from the data that it receives."""

    __slots__ = ("heads",)

    def __init__(self, carrier: Carrier, number: int) -> None:
        super().__init__(carrier, number)
        self.heads = Heads()

    def recv(self, size: int) -> bytes:
        """Receive bytes as `Channel.recv` does, without the commit-position headers."""
        while data := Channel.recv(self, size):  # `super()` would cost as much as the rest
            if data := self.heads.feed(data):
                break
        return data


def heads_of(stream: object) -> Heads | None:
    """Return the parser of a stream's commit-position headers, or None if the stream has no headers."""
    sock = stream.socket if isinstance(stream, NonblockingStream) else None
    return sock.heads if isinstance(sock, ConfirmedChannel) else None


def take_rebound(stream: NonblockingStream, progress: Progress) -> None:
    """Make a TLS stream strip headers that hold a replica's `Progress.rebound`, and note that number."""
    heads, receive = Heads(), weakref.WeakMethod(stream.socket.recv)

    def recv(size: int) -> bytes:
        while data := receive()(size):  # type: ignore[misc]
            if data := heads.feed(data):
                progress.note_rebound(heads.committed_sequence)
                break
        return data

    # The relay calls the socket itself, and closing the stream depends on the socket's class.
    stream.socket.recv = recv  # type: ignore[method-assign]
