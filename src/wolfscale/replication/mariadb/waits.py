"""The node registers what it is waiting for, and shows and logs any wait that exceeds a few seconds."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.timers import sleep_aligned

log = logs.logger("wolfscale.replication.waits")

SHOWN_AFTER_SECONDS = 3.0
"""A wait is shown and logged only after it has lasted this long."""
POLL_SECONDS = 1.0
CHANGED_SECONDS, SAME_SECONDS = 10.0, 60.0
"""A wait is logged again after the first interval if its message has changed, and after the second if not."""


class Wait:
    """A wait describes one thing that the node may have to wait for.

    Attributes:
        since: the time at which the wait began.
    """

    def __init__(self, text: str, look: Callable[[], str] | None, clock: Callable[[], float]) -> None:
        self.since = clock()
        self._text = text
        self._seen = ""
        self._look = look
        self._clock = clock

    @property
    def text(self) -> str:
        """Return the wait's description with any known details, or "" if nothing is waited for."""
        return f"{self._text}: {self._seen}" if self._text and self._seen else self._text

    def say(self, text: str) -> None:
        """Set the wait's description; a wait that continues keeps its start time."""
        if not self._text:
            self.since = self._clock()
        self._text = text

    async def look(self) -> None:
        """Fetch further details of the wait in a thread, since they may be on a disk that hangs."""
        if self._look is not None:
            self._seen = await trio.to_thread.run_sync(self._look, abandon_on_cancel=True)


class Waits:
    """The registry holds all current waits around one server; one event loop uses it.

    Args:
        clock: a monotonic clock, in seconds.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._waits: list[Wait] = []
        self._written = ""
        self._written_at = clock() - SAME_SECONDS

    @contextmanager
    def on(self, text: str = "", look: Callable[[], str] | None = None) -> Iterator[Wait]:
        """Register a wait for as long as the context lasts.

        Args:
            text: the wait's description; if empty, `Wait.say` sets it once there is something to wait for.
            look: returns further details; it is called in a thread when the wait is long.
        """
        wait = Wait(text, look, self._clock)
        self._waits.append(wait)
        try:
            yield wait
        finally:
            self._waits.remove(wait)

    @property
    def text(self) -> str:
        """Return the description of the innermost long wait, or "" if there is none."""
        wait = self._long()
        return wait.text if wait is not None else ""

    async def watch(self) -> None:
        """Poll for long waits, and log them with their details, until cancelled."""
        while True:
            wait = self._long()
            if wait is not None:
                await wait.look()
                self._write(wait)
            await sleep_aligned(POLL_SECONDS)

    def _long(self) -> Wait | None:
        shown = self._clock() - SHOWN_AFTER_SECONDS
        return next((wait for wait in reversed(self._waits) if wait.text and wait.since <= shown), None)

    def _write(self, wait: Wait) -> None:
        now = self._clock()
        quiet_seconds = SAME_SECONDS if wait.text == self._written else CHANGED_SECONDS
        if now - self._written_at >= quiet_seconds:
            self._written, self._written_at = wait.text, now
            log.warning("the node is waiting", reason=wait.text, seconds=round(now - wait.since, 1))
