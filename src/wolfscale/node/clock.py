"""This module derives Raft's ticks from the monotonic clock, and tolerates stalls of the process."""

import math

from wolfscale.common import logs

log = logs.logger("wolfscale.node.clock")

MAX_TICKS_AT_ONCE = 2
"""At most this many overdue ticks are delivered after a stall.

A process that was stopped (SIGSTOP, swapping, a paused machine) must not reach its election timeout before it
has read the messages that wait in its sockets.
"""


class Ticker:
    """A ticker counts the Raft ticks that are due, and drops the ticks missed during a stall (sans-IO).

    Args:
        interval: seconds between two ticks.
        now: the clock's time, in seconds.
        long_stall: the shortest stall that is logged, in seconds.

    Attributes:
        next_at: the time at which the next tick is due.
        dropped: the number of ticks that were dropped because the process stalled.
    """

    def __init__(self, interval: float, now: float, *, long_stall: float = math.inf) -> None:
        self.next_at = now + interval
        self.dropped = 0
        self._interval = interval
        self._long_stall = long_stall
        self._stalls = logs.Repetition()
        self._put_off = 0

    def put_off(self, ticks: int) -> float:
        """Allow `ticks` ticks to be slept through without counting as a stall; return the next deadline."""
        self._put_off = ticks
        return self.next_at + ticks * self._interval

    def take(self, now: float) -> int:
        """Return the number of ticks that are due; call this only once `next_at` has passed.

        The result is at most `MAX_TICKS_AT_ONCE` plus the ticks that `put_off` allowed.
        """
        put_off, self._put_off = self._put_off, 0
        elapsed = 1 + int((now - self.next_at) / self._interval)
        if elapsed <= put_off + MAX_TICKS_AT_ONCE:
            self.next_at += elapsed * self._interval
            return elapsed
        self.dropped += elapsed - put_off - MAX_TICKS_AT_ONCE
        stall = now - self.next_at - put_off * self._interval
        if stall >= self._long_stall and (times := self._stalls.times("stalled")):
            log.warning(
                "this process stalled: its machine is overloaded, or was paused",
                seconds=round(stall, 1),
                times=times,
            )
        self.next_at = now + self._interval
        return put_off + MAX_TICKS_AT_ONCE
