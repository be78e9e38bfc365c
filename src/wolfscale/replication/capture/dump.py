"""This module holds the state of one connection on which the primary sends its binlog."""

from collections import deque
from collections.abc import Callable

import trio

from wolfscale.errors import WolfScaleError
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.binlog.groups import GroupEnd
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.replication.capture.dump_commands import acknowledgement
from wolfscale.replication.capture.groups import CapturedGroup


class Dump:
    """A dump receives the binlog on one connection and tracks the proposed groups that await their ACK.

    Attributes:
        skips: true if the log already holds the group that is being received.
        failure: the error that forbids further ACKs, if any.
    """

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        # Each item is a group, whether the primary requested an ACK for it, and when its end arrived.
        self.waiting: deque[tuple[CapturedGroup, bool, float]] = deque()
        self.skips = False
        self.failure: WolfScaleError | None = None
        self._failed = trio.Event()
        self._unsent = b""

    async def receive(self, take: Callable[[bytes], None], *, until: Callable[[], bool]) -> None:
        """Pass the primary's bytes to a callback as they arrive, without a task switch, since clients wait.

        Args:
            take: receives the bytes; its exceptions are raised here.
            until: called after each delivery; this method returns when the result is true.

        Raises:
            ConnectionLost: the connection to the primary is lost.
        """
        packets = self.connection.packets
        stream = packets.stream
        assert isinstance(stream, NonblockingStream)
        if first := packets.take_buffered():
            take(first)
            if until():
                return
        try:
            await stream.receive_each(take, until=until)
        except trio.BrokenResourceError as error:
            raise ConnectionLost(f"the dump has ended: {error}") from error

    def queue(self, group: CapturedGroup, end: GroupEnd, read_at: float) -> None:
        """Queue a group to be acknowledged once it is committed."""
        self.waiting.append((group, end.acknowledge, read_at))

    def acknowledge(self, group: CapturedGroup) -> None:
        """Send the primary an ACK for everything up to the end of a group."""
        self._unsent += acknowledgement(group.file, group.end_position)
        self.send()

    def send(self) -> None:
        """Send the ACK bytes that did not fit into the socket buffer.

        The capture calls this again at the primary's next event, which may be a heartbeat.
        """
        if self._unsent:
            self._unsent = self._unsent[self.connection.packets.send_now(self._unsent) :]

    def fail(self, error: WolfScaleError) -> None:
        """End the capture with an error that occurred outside its tasks."""
        self.failure = error
        self._failed.set()

    async def wait_failed(self) -> None:
        """Wait until `fail` is called, and raise the error that it was given."""
        await self._failed.wait()
        assert self.failure is not None
        raise self.failure
