"""A client that stops reading or sending in the middle of a command is disconnected, as MariaDB does it.

The server that runs the command times out too, but ends only its own connection. The session's other
connections would keep their locks, and so would that one if the rest of its response fits into the buffers.
"""

import math
import re

from wolfscale.host.net.streams import NonblockingStream
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.relay.relayed_session import RelayedSession

_NAME = "net_write_timeout"
_VALUE = re.compile(_NAME.encode() + rb"`?\s*:?=\s*(\d{1,9})(?=\s*(?:[,;]|$|FOR\b))", re.IGNORECASE)
_FILE_TIMEOUTS = 2
"""After one `net_read_timeout` LOAD DATA fails, and MariaDB then waits as long for the rest of the file."""


class Stalls:
    """This class decides whether one session has waited too long for its client.

    Each timeout counts from the last moment at which the client's socket was ready, as in MariaDB. So it does
    not limit the time of a whole response or file.

    Args:
        stream: the client's stream beneath any compression.
        relayed: the session's state in the relay, if it has one.
        context: the holder of the session's timeouts and of its current statement.
    """

    __slots__ = ("_context", "_relayed", "_stream")

    def __init__(
        self, stream: NonblockingStream, relayed: RelayedSession | None, context: SessionContext
    ) -> None:
        self._stream = stream
        self._relayed = relayed
        self._context = context

    def has_stopped_reading(self, now: float) -> bool:
        """Return whether the client has taken nothing of a response for `net_write_timeout`."""
        relayed = self._relayed
        since = relayed.blocked_since if relayed and relayed.is_sending else self._stream.sending_since
        return since < now and now - since >= self._write_seconds()

    def has_stopped_sending(self, now: float) -> bool:
        """Return whether the rest of the current command, or of its file, is overdue."""
        last, silence = self._context.last, now - self._stream.receiving_since
        if last.tracker.awaiting_client:
            return silence >= _FILE_TIMEOUTS * (last.timeouts.net_read or math.inf)
        # MariaDB reads all of a command under the timeout of an idle connection.
        in_transaction = self._context.facts.transaction.state.in_trans
        return silence >= last.timeouts.limits(in_transaction=in_transaction)[1]

    def _write_seconds(self) -> float:
        """Return the session's `net_write_timeout`, or a longer one that the command itself sets."""
        exchange = self._context.exchange
        seconds, statement = exchange.connection.timeouts.net_write or math.inf, exchange.statement
        if _NAME.encode() in statement.statement_scoped or any(
            item.name == _NAME.upper() for item in statement.assignments
        ):
            # The server reports that value only after the rows. If it is no constant, the server decides.
            return max(seconds, max(map(float, _VALUE.findall(exchange.sql)), default=math.inf))
        return seconds
