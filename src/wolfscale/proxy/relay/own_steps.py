"""This module runs the proxy's own commands for the relay, on a connection's raw socket. It does no I/O."""

from time import monotonic

from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.framing import packet
from wolfscale.proxy.execution.steps import Run


class OwnCommands:
    """This object follows the responses to one `Run` step, as `BackendConnection.run_all` does in a task.

    Attributes:
        data: the packets to send, with those of the connection's deferred commands first.
        failure: the first error, or None.
    """

    __slots__ = ("_connection", "_deferred", "_due", "data", "failure")

    def __init__(self, step: Run) -> None:
        connection = self._connection = step.connection
        self._deferred = len(connection.deferred)
        self._due = [command[0] for command in (*connection.deferred, *step.commands)]
        self.data = connection.take_deferred() + b"".join([packet(command, 0) for command in step.commands])
        self.failure: ServerError | None = None
        connection.used = monotonic()
        connection.tracker.begin(self._due.pop(0))

    def feed(self, data: bytes) -> bool:
        """Follow the next bytes of the responses, and return whether all have come.

        Raises:
            ConnectionLost, RemoteProtocolError: the connection cannot be used any more.
        """
        tracker, start = self._connection.tracker, 0
        while start < len(data):
            start = tracker.feed(data, start)
            if not tracker.done:
                return False
            if tracker.error is not None and self._deferred:
                raise ConnectionLost(f"a statement that the proxy had deferred has failed: {tracker.error}")
            self.failure, self._deferred = self.failure or tracker.error, max(0, self._deferred - 1)
            if not self._due:
                if start < len(data):
                    raise ConnectionLost("the server is closing the connection")
                return True
            tracker.begin(self._due.pop(0))
        return False
