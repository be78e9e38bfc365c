"""Raft's ticks from the monotonic clock, forgiving about a process that was stopped for a while."""

import math

from wolfscale import logs

log = logs.logger("wolfscale.node.clock")

MAX_TICKS_AT_ONCE = 2
"""A process that was stopped (SIGSTOP, swapping, a paused machine) must not find that an election
timeout has passed before it has read what waits in its sockets."""


class Ticker:
    """Says how many ticks are due; ticks that a stall swallowed are dropped, not made up for (sans-IO).

    Args:
        interval: seconds between two ticks.
        now: the clock's time, in seconds.
        long_stall: seconds; a stall that lasts as long is logged.

    Attributes:
        next_at: when the next one is due.
        dropped: ticks that were never given because the process stalled.
    """

    def __init__(self, interval: float, now: float, *, long_stall: float = math.inf) -> None:
        self.next_at = now + interval
        self.dropped = 0
        self._interval = interval
        self._long_stall = long_stall
        self._stalls = logs.Repetition()
        self._put_off = 0

    def put_off(self, ticks: int) -> float:
        """So many may pass unnoticed, without that being a stall; when the one after them is due."""
        self._put_off = ticks
        return self.next_at + ticks * self._interval

    def take(self, now: float) -> int:
        """How many are due, once `next_at` has come: `MAX_TICKS_AT_ONCE` at most, beside those put off."""
        put_off, self._put_off = self._put_off, 0
        elapsed = 1 + int((now - self.next_at) / self._interval)
        if elapsed <= put_off + MAX_TICKS_AT_ONCE:
            self.next_at += elapsed * self._interval
            return elapsed
        self.dropped += elapsed - put_off - MAX_TICKS_AT_ONCE
        stall = now - self.next_at - put_off * self._interval
        if stall >= self._long_stall and (times := self._stalls.times("stalled")):
            log.warning(
                "this process stood still: its machine is overloaded, or was paused",
                seconds=round(stall, 1),
                times=times,
            )
        self.next_at = now + self._interval
        return put_off + MAX_TICKS_AT_ONCE
