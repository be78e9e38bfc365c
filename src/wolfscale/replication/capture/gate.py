"""Keeps what a capture has read until flow control lets it into the log."""

import time

import trio

from wolfscale.mysql.binlog.groups import GroupSlice
from wolfscale.mysql.binlog.primary_dump import Checkpoint
from wolfscale.replication.capture.flow_control import FlowControl
from wolfscale.replication.capture.groups import CaptureStatistics

Piece = GroupSlice | Checkpoint

MIN_WAIT_SECONDS = 0.005
"""Groups that are due within this time are proposed together."""


class Gate:
    """Belongs to one dump. A group waits before its first slice only: followers apply whole groups.

    Attributes:
        read_at: when the pieces were read, by `time.perf_counter`.
    """

    def __init__(self, flow_control: FlowControl | None, statistics: CaptureStatistics) -> None:
        self.read_at = 0.0
        self._flow_control = flow_control
        self._statistics = statistics
        self._pieces: list[Piece] = []
        self._group_bytes = 0
        self._wait_seconds = 0.0

    @property
    def holds(self) -> bool:
        """Whether pieces wait."""
        return bool(self._pieces)

    def put(self, pieces: list[Piece]) -> None:
        """Add what was read just now."""
        self._pieces += pieces
        self.read_at = time.perf_counter()

    def take(self) -> list[Piece]:
        """Remove and return the pieces that may be proposed now."""
        pieces, passed = self._pieces, self._pass()
        self._pieces = pieces[passed:]
        return pieces[:passed]

    async def wait(self) -> None:
        """Return when `take` is worth another try."""
        began = trio.current_time()
        await trio.sleep(max(self._wait_seconds, MIN_WAIT_SECONDS))
        self._statistics.held_seconds += trio.current_time() - began

    def _pass(self) -> int:
        """Count the groups that may pass now, and return how many pieces do."""
        flow_control = self._flow_control
        if flow_control is not None:
            now = trio.current_time()
            for place, piece in enumerate(self._pieces):
                if isinstance(piece, Checkpoint):
                    continue
                if piece.number == 0:
                    self._group_bytes, self._wait_seconds = 0, flow_control.wait_seconds(now)
                    if self._wait_seconds:
                        return place
                self._group_bytes += len(piece.data)
                if piece.end is not None:
                    flow_control.count(now, piece.gtid.sequence, self._group_bytes, plain=piece.end.plain)
        return len(self._pieces)
