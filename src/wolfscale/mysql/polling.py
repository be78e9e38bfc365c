"""A short query that may be needed for each commit is sent and read by callbacks, without waking a task."""

from collections.abc import Callable

import trio

from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError
from wolfscale.mysql.framing import PacketReader, packet
from wolfscale.mysql.results import EOF_HEADER, ERROR_HEADER, Rows, parse_error, parse_text_row

_QUERY = bytes((Command.QUERY,))
_MAX_PAYLOAD_BYTES = 1 << 16


class Poll:
    """A poll runs one query at a time on a connection of its own. Each must return one small result set.

    Attributes:
        is_asking: whether a query has been sent whose rows are still to come.
    """

    def __init__(self, connection: Connection, on_rows: Callable[[Rows], None]) -> None:
        """Take over an idle connection to a unix socket; `on_rows` gets each result, and may ask again."""
        assert connection.capabilities & Capability.DEPRECATE_EOF
        self.is_asking = False
        self._packets = connection.packets
        self._on_rows = on_rows
        self._reader = PacketReader(_MAX_PAYLOAD_BYTES)
        self._payloads: list[bytes] = []

    def ask(self, sql: bytes) -> None:
        """Send a query. The socket's buffer is empty, so it takes all of it unless the connection broke."""
        self.is_asking = True
        self._packets.send_now(packet(_QUERY + sql, 0))

    async def run(self) -> None:
        """Read the responses until cancelled, and re-raise any exception of `on_rows`.

        Raises:
            ServerError: the server refused a query.
            ConnectionLost: the connection has ended.
        """
        stream = self._packets.stream
        assert isinstance(stream, NonblockingStream)
        try:
            await stream.receive_each(self.take, until=lambda: False)
        except trio.BrokenResourceError as error:
            raise ConnectionLost(str(error)) from error

    def take(self, data: bytes) -> None:
        """Consume any part of a response. It raises as `run` does."""
        self._reader.feed(data)
        while (payload := self._reader.next()) is not None:
            if not payload or not (self._payloads or len(payload) == 1 or payload[0] == ERROR_HEADER):
                raise RemoteProtocolError("a poll's response is not a result set")
            if payload[0] == ERROR_HEADER:
                raise parse_error(payload)
            if payload[0] == EOF_HEADER and self._payloads:
                self._end_result()
            else:
                self._payloads.append(payload)

    def _end_result(self) -> None:
        payloads, self._payloads, self.is_asking = self._payloads, [], False
        columns = payloads[0][0]
        self._on_rows([parse_text_row(row, columns) for row in payloads[1 + columns :]])
