"""A node and a proxy worker exchange the requests for data over a stream of their own.

A body or a result may have megabytes, and the views on the control stream must not wait behind those.
"""

from typing import Any

import msgspec
import trio

from wolfscale.api.data.messages import DataRequest, DataResponse
from wolfscale.host.net.rpc import CallStream

_MAX_FRAME_BYTES = 1 << 31


class DataOptions(msgspec.Struct, frozen=True, kw_only=True):
    """A worker serves the data API with these options.

    Attributes:
        descriptor: the socket of the stream to the node.
        user: the name of the API's account.
        passwords: its valid passwords, beginning with the one that stays.
        default_database: the database of unqualified table names.
        has_server: false on a witness, whose queries all run on the leader.
    """

    descriptor: int
    user: str
    passwords: tuple[str, ...]
    default_database: str | None
    has_server: bool = True


class Call(msgspec.Struct, frozen=True, tag=True):
    """The node sends a request under a number."""

    number: int
    request: DataRequest


class Described(msgspec.Struct, frozen=True, tag=True):
    """The worker says what a request is about to do, for the audit trail."""

    number: int
    what: dict[str, Any]


class Reply(msgspec.Struct, frozen=True, tag=True):
    """The worker sends a request's response."""

    number: int
    response: DataResponse


_decoder: msgspec.msgpack.Decoder[Call | Described | Reply] = msgspec.msgpack.Decoder(
    Call | Described | Reply
)


def call_stream(stream: trio.abc.Stream) -> CallStream[Call | Described | Reply]:
    """Return either end of the stream."""
    return CallStream(stream, _decoder, _MAX_FRAME_BYTES)
