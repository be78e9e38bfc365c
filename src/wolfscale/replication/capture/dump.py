"""One connection on which the primary sends its binlog."""

from collections import deque
from collections.abc import Callable

import trio

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.groups import GroupEnd
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.net.streams import NonblockingStream
from wolfscale.replication.capture.dump_commands import acknowledgement
from wolfscale.replication.capture.groups import CapturedGroup


class Dump:
    """One connection's dump: its groups that are in the log and wait to be acknowledged.

    Attributes:
        skips: the log holds the group that is being received.
        failure: why nothing more may be acknowledged.
    """

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        # With each group whether it wants an answer, and when its end came.
        self.waiting: deque[tuple[CapturedGroup, bool, float]] = deque()
        self.skips = False
        self.failure: WolfScaleError | None = None
        self._failed = trio.Event()
        self._unsent = b""

    async def receive(self, take: Callable[[bytes], None], *, until: Callable[[], bool]) -> None:
        """Have what the primary sends taken as it comes, by no task: its clients wait for that.

        Args:
            take: gets the bytes; what it raises is raised here.
            until: asked after each time whether to return.

        Raises:
            ConnectionLost: it is gone.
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
        """Have a group acknowledged once it is committed."""
        self.waiting.append((group, end.acknowledge, read_at))

    def acknowledge(self, group: CapturedGroup) -> None:
        """Tell the primary that everything up to the end of a group is committed."""
        self._unsent += acknowledgement(group.file, group.end_position)
        self.send()

    def send(self) -> None:
        """Send what there was no room for; the primary's next event, a heartbeat perhaps, calls again."""
        if self._unsent:
            self._unsent = self._unsent[self.connection.packets.send_now(self._unsent) :]

    def fail(self, error: WolfScaleError) -> None:
        """End the capture with an error that came up outside its tasks."""
        self.failure = error
        self._failed.set()

    async def wait_failed(self) -> None:
        """Raise that error."""
        await self._failed.wait()
        assert self.failure is not None
        raise self.failure
