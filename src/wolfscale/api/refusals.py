"""Refused requests are logged promptly but with a rate limit, since strangers control how many arrive."""

from collections import Counter
from collections.abc import Callable
from typing import Final

import trio

from wolfscale.api.access import Asked, Refused
from wolfscale.common import logs

log = logs.logger("wolfscale.api.refusals")

PAUSE_SECONDS: Final = 60.0
_SHOWN: Final = 100


class RefusalLog:
    """The refusal log writes a line for the first refusal of a kind, then at most one a minute with a count.

    Args:
        clock: returns the current time in seconds.
    """

    def __init__(self, clock: Callable[[], float] = trio.current_time) -> None:
        self._clock = clock
        self._unlogged: Counter[str] = Counter()
        self._logged_at: dict[str, float] = {}

    def note(self, asked: Asked, refused: Refused) -> None:
        """Count a refusal, and log it unless its kind was logged within the last minute."""
        kind = refused.error
        self._unlogged[kind] += 1
        now = self._clock()
        if now - self._logged_at.get(kind, float("-inf")) < PAUSE_SECONDS:
            return
        self._logged_at[kind] = now
        log.info(
            "refused an HTTP request that is not authorized",
            error=kind,
            times=self._unlogged.pop(kind),
            peer=asked.peer,
            method=asked.method[:_SHOWN],
            path=asked.path[:_SHOWN],
        )
