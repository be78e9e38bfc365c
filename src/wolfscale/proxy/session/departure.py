"""The end of a client's stream is passed on to the server that runs its statement, and MariaDB decides.

MariaDB looks for that end each second of a wait for a metadata or named lock, and every five seconds of a
SLEEP. It does not see an end that follows unread commands. Nothing else is interrupted, so unlike KILL this
cannot force a commit. The response still arrives, for the DDL marker and for a client that still reads.
"""

import time

from wolfscale.host.net.dead_peers import has_undelivered
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.execution.connections import Connections, Phase
from wolfscale.proxy.execution.waits import RECEIVING
from wolfscale.proxy.login.compression import CompressedStream
from wolfscale.proxy.relay.relayed_session import RelayedSession
from wolfscale.proxy.session.interruption import Interruption

RUNNING_SECONDS = 0.8
"""A command gets the end just before MariaDB first looks, since the proxy can send nothing after it."""
WAITING_SECONDS = 1.0
"""A wait in the proxy may last as long as one for a metadata lock, so a write sent before a close runs."""


class Departure:
    """A departure ends the last statement of a client that has closed its connection, or its sending side.

    Attributes:
        stream: the client's stream beneath any compression.
    """

    __slots__ = ("_client", "_compressed", "_connections", "_interruption", "_passed", "_relayed", "stream")

    def __init__(
        self,
        client: PacketStream,
        relayed: RelayedSession | None,
        connections: Connections,
        interruption: Interruption,
    ) -> None:
        self._compressed = client.stream if isinstance(client.stream, CompressedStream) else None
        stream = client.stream if self._compressed is None else self._compressed.inner
        assert isinstance(stream, NonblockingStream)
        self.stream = stream
        self._client = client
        self._relayed = relayed
        self._connections = connections
        self._interruption = interruption
        self._passed = False

    def on_hangup(self) -> None:
        """Act on what the session waits for now. Call this repeatedly until the session has ended."""
        connections, waits, now = self._connections, self._connections.waits, time.monotonic()
        if waits.outlasts_client or waits.state == RECEIVING or self._has_input():
            return
        if waits.state:
            if now - waits.since >= WAITING_SECONDS:
                self._interruption.scope.cancel()
            return
        running = self._interruption.running_on
        # A LOAD DATA that asks for its file has its locks, and the end must not overtake the file.
        if self._passed or running is None or running.tracker.asked_for_file:
            return
        stream = running.packets.stream
        if now - running.used >= RUNNING_SECONDS and isinstance(stream, NonblockingStream):
            connections.phase, connections.reusable = Phase.KILLED, False
            self._passed = stream.half_close()

    def end_idle(self) -> None:
        """End the session with a TCP reset and no error packet, as MariaDB does after `wait_timeout`.

        So the client fails to send its next command (2006), instead of losing the response to it (2013).
        A reset would also discard the end of a response that a slow client has yet to receive.
        """
        if not has_undelivered(self.stream.plain_socket):
            self.stream.reset_on_close()
        self._interruption.scope.cancel()

    def _has_input(self) -> bool:
        """Return whether bytes that the client has sent are still on their way to a server."""
        return (
            self._client.buffered_bytes > 0
            or (self._relayed is not None and self._relayed.has_input)
            or (self._compressed is not None and self._compressed.has_input)
            or self.stream.has_input()
        )
