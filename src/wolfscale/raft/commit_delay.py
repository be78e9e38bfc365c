"""While proposals follow commits closely, a leader lets the commit index wait for the next Append.

A message of its own would wake every follower a second time for each commit of a single busy writer.
"""

from math import inf

from wolfscale.raft.lease import HOLD_SECONDS, Clock

DELAY_SECONDS = 0.005
"""The commit index waits at most this long."""
PROMPT_PROPOSALS = 32
"""This many proposals must come within that time for each wait that may be in vain.

So a client that waits for a follower between its writes is seldom delayed.
"""
MAX_CREDIT = 3 * PROMPT_PROPOSALS


class CommitDelay:
    """This class decides when the followers are told that the whole log is committed.

    Args:
        clock: the leader's clock; with None they are told at once.

    Attributes:
        until: the time at which the current delay ends; infinite if there is none.
    """

    __slots__ = ("_clock", "_committed_at", "_credit", "_read_at", "until")

    def __init__(self, clock: Clock | None) -> None:
        self._clock = clock
        self.until = inf
        self._committed_at: float | None = None
        self._read_at = -inf
        self._credit = 0

    def lasts(self) -> bool:
        """Note that the whole log is committed, and return whether the news still waits."""
        if self._clock is None:
            return False
        now = self._clock()
        if self._committed_at is None:
            self._committed_at = now
            if self._credit >= PROMPT_PROPOSALS and now > self._read_at + HOLD_SECONDS:
                self.until = now + DELAY_SECONDS
        elif now >= self.until:
            self.until = inf
        return self.until != inf

    def on_append(self) -> None:
        """Note that the log has new entries, whose Append carries the commit index."""
        if self._committed_at is None or self._clock is None:
            return
        if self._clock() < self._committed_at + DELAY_SECONDS:
            self._credit = min(self._credit + 1, MAX_CREDIT)
        else:
            self._credit = max(self._credit - PROMPT_PROPOSALS, 0)
        self._committed_at, self.until = None, inf

    def on_read_request(self) -> None:
        """Delay nothing for the time of a lease, since a follower's readers may wait for each commit."""
        if self._clock is not None:
            self._read_at, self.until = self._clock(), inf
