"""The leader tracks how far each follower's log matches, and how much more it may send the follower."""

from collections import deque
from enum import Enum

from wolfscale.raft.types import Index, RaftConfig


class Stream(Enum):
    """The leader replicates to each follower in one of these modes."""

    PROBE = "probe"
    """The leader does not know where the logs match, so it sends one message and awaits the response."""
    REPLICATE = "replicate"
    """The logs match up to `match_index`, so the leader pipelines messages until the window is full."""
    INSTALL = "install"
    """The follower needs compacted entries, so the leader sends the base and awaits the response."""


class Progress:
    """The leader keeps this replication state for each follower.

    All entries up to `match_index` are known to be durable on the follower. `next_index` is the next entry to
    send; in `REPLICATE` it runs ahead of the responses. A learner (`votes` is False) is sent only committed
    entries.
    """

    __slots__ = (
        "_inflight",
        "_max_bytes",
        "_max_messages",
        "_unsynced",
        "acked_round",
        "inflight_bytes",
        "last_heard",
        "match_index",
        "next_index",
        "nudged",
        "paused",
        "sent_commit",
        "stream",
        "votes",
    )

    def __init__(self, config: RaftConfig, *, next_index: Index, now: int) -> None:
        self.match_index = Index(0)
        self.next_index = next_index
        self.stream = Stream.PROBE
        self.paused = False
        self.nudged = False
        self.sent_commit = Index(0)
        self.last_heard = now
        self.acked_round = 0
        self.votes = False
        self.inflight_bytes = 0
        self._inflight: deque[tuple[Index, int]] = deque()
        self._unsynced: deque[tuple[Index, int]] = deque()
        """These messages have arrived and wait for the follower's disk, so only their bytes count."""
        self._max_bytes = config.max_inflight_bytes
        self._max_messages = config.max_inflight_messages

    @property
    def full(self) -> bool:
        """Return whether the window is full, so that the leader must wait for a response."""
        return self.inflight_bytes >= self._max_bytes or len(self._inflight) >= self._max_messages

    def sent(self, last: Index, size: int) -> None:
        """Record that entries up to `last`, with `size` bytes of data, were sent to the follower."""
        if self.stream is Stream.REPLICATE:
            self._inflight.append((last, size))
            self.inflight_bytes += size
            self.next_index = Index(last + 1)
        else:
            self.paused = True

    def received(self, index: Index) -> None:
        """Record that the follower has the entries up to `index` in memory."""
        while self._inflight and self._inflight[0][0] <= index:
            self._unsynced.append(self._inflight.popleft())

    def accepted(self, index: Index) -> bool:
        """Record that the follower acknowledged `index`; return whether `match_index` advanced."""
        while self._unsynced and self._unsynced[0][0] <= index:
            self.inflight_bytes -= self._unsynced.popleft()[1]
        while self._inflight and self._inflight[0][0] <= index:
            self.inflight_bytes -= self._inflight.popleft()[1]
        moved = index > self.match_index
        if moved:
            self.match_index = index
        if self.stream is not Stream.REPLICATE:
            self._restart(Stream.REPLICATE)
        elif self.next_index <= self.match_index:
            self.next_index = Index(self.match_index + 1)
        return moved

    def rejected(self, prev_index: Index, agreement: Index) -> None:
        """Handle a refused Append after `prev_index`; the logs match at `agreement` or earlier."""
        if prev_index <= self.match_index:
            return
        if self.stream is Stream.REPLICATE:
            self.probe()
        elif self.stream is Stream.PROBE and prev_index == self.next_index - 1:
            self.next_index = Index(max(min(agreement, prev_index - 1), self.match_index) + 1)
            self.paused = False

    def probe(self) -> None:
        """Treat the messages in flight as lost: restart after `match_index`, or repeat the probe."""
        if self.stream is Stream.PROBE:
            # Keep `next_index`: no match is known yet, so a restart would resend the whole log.
            self.paused = False
        else:
            self._restart(Stream.PROBE)

    def need_base(self) -> None:
        """Switch to sending the base, because the follower needs compacted entries."""
        self._restart(Stream.INSTALL)

    def sent_base(self, base_index: Index) -> None:
        """Record that the base was sent, and pause until the follower responds to it or a heartbeat."""
        self.next_index = Index(base_index + 1)
        self.paused = True

    def _restart(self, stream: Stream) -> None:
        self.stream = stream
        self.next_index = Index(self.match_index + 1)
        self.paused = False
        self._inflight.clear()
        self._unsynced.clear()
        self.inflight_bytes = 0
