"""The first frame in each direction announces a stream's kind, and accepts or refuses the stream.

The dialer sends one frame: a version byte, a byte with the length of the kind, the kind in ASCII, then a
header specific to the kind. The acceptor responds with one frame: a status byte (0 means accepted) and, for a
refusal, the reason in UTF-8.
"""

from dataclasses import dataclass

from wolfscale.host.net.frames import FrameError

VERSION = 1
MAX_REASON_BYTES = 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class Hello:
    """A hello announces a stream's kind, with a header specific to that kind."""

    kind: str
    header: bytes


def encode_hello(hello: Hello) -> bytes:
    """Encode a hello as the payload of a stream's first frame."""
    kind = hello.kind.encode("ascii")
    return bytes((VERSION, len(kind))) + kind + hello.header


def decode_hello(payload: bytes) -> Hello:
    """Parse a stream's first frame.

    Raises:
        FrameError: the frame is malformed, or has another protocol version.
    """
    if len(payload) < 2 or len(payload) < 2 + payload[1]:
        raise FrameError("the first frame is too short")
    if payload[0] != VERSION:
        raise FrameError(f"the peer speaks version {payload[0]} of the link protocol, this node {VERSION}")
    end = 2 + payload[1]
    try:
        kind = payload[2:end].decode("ascii")
    except UnicodeDecodeError as error:
        raise FrameError("the stream's kind is not ASCII") from error
    return Hello(kind=kind, header=payload[end:])


def encode_response(refusal: str | None) -> bytes:
    """Encode the acceptor's response to a hello; a `refusal` of None accepts the stream."""
    return b"\0" if refusal is None else b"\1" + refusal.encode()[:MAX_REASON_BYTES]


def decode_response(payload: bytes) -> str | None:
    """Decode the response to a hello; return the reason for a refusal, or None if it was accepted.

    Raises:
        FrameError: the payload is not a valid response.
    """
    if payload == b"\0":
        return None
    if payload[:1] != b"\1":
        raise FrameError("the response to the first frame is invalid")
    return payload[1:].decode("utf-8", "replace")
