"""A node knows its load balancers by their repeated health checks, and so when they have seen it stop."""

from collections import deque
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from http import HTTPStatus
from statistics import median_high
from time import monotonic

FAILED_CHECKS = 3
"""By default, HAProxy and Kubernetes give a server up after this many failed checks."""
MAX_INTERVAL_SECONDS = 12.0
"""Whoever checks less often is taken for monitoring."""
MISSED_INTERVALS = 2.5
"""A load balancer that has not checked for this many of its intervals is gone."""
UNUSED_SECONDS = 60.0
"""A node that has had no client for this long serves nobody."""
MAX_CHECKERS = 256
"""Health checks need no token, so only this many of their senders are remembered."""


@dataclass(slots=True, kw_only=True)
class _Checker:
    checked_at: float
    intervals: deque[float] = field(default_factory=lambda: deque(maxlen=4))
    failures: int = 0

    def is_expected(self, now: float) -> bool:
        interval = median_high(self.intervals or [0.0])
        return interval <= MAX_INTERVAL_SECONDS and now < self.checked_at + MISSED_INTERVALS * interval


class Balancers:
    """This record holds who checks a node's health, and what they were told since the node began to stop.

    Args:
        clock: returns the current time in seconds.
    """

    def __init__(self, clock: Callable[[], float] = monotonic) -> None:
        self._clock = clock
        self._checkers: dict[Hashable, _Checker] = {}
        self._is_stopping = False
        self._clients = 0
        self._used_at = float("-inf")

    def note_check(self, sender: Hashable, status: int) -> None:
        """Record a health check with the status of its response."""
        now = self._clock()
        if (checker := self._checkers.pop(sender, None)) is not None:
            checker.intervals.append(now - checker.checked_at)
            checker.checked_at = now
            if self._is_stopping:
                # HAProxy obeys the first 404.
                checker.failures += FAILED_CHECKS if status == HTTPStatus.NOT_FOUND else 1
        elif self._is_stopping:
            return
        self._checkers[sender] = checker or _Checker(checked_at=now)
        if len(self._checkers) > MAX_CHECKERS:
            del self._checkers[next(iter(self._checkers))]

    def note_clients(self, *, total: int, connected: int) -> None:
        """Record how many clients the node has had so far, and how many it has now."""
        if connected or total != self._clients:
            self._clients, self._used_at = total, self._clock()

    def note_stopping(self) -> None:
        """Count the checks from now on, of those who check regularly."""
        now, self._is_stopping = self._clock(), True
        self._checkers = {sender: one for sender, one in self._checkers.items() if one.is_expected(now)}

    @property
    def may_send_clients(self) -> bool:
        """Return whether the node is in use, and a load balancer has yet to give it up."""
        now = self._clock()
        return now < self._used_at + UNUSED_SECONDS and any(
            one.failures < FAILED_CHECKS and one.is_expected(now) for one in self._checkers.values()
        )

    @property
    def have_noticed(self) -> bool:
        """Return whether a load balancer has checked the node since it began to stop."""
        return any(one.failures for one in self._checkers.values())
