"""What is being waited for around a server: shown, and logged, once it takes longer than a few seconds."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import trio

from wolfscale import logs
from wolfscale.net.timers import sleep_aligned

log = logs.logger("wolfscale.replication.waits")

SHOWN_AFTER_SECONDS = 3.0
"""What is over sooner is worth nobody's attention."""
POLL_SECONDS = 1.0
CHANGED_SECONDS, SAME_SECONDS = 10.0, 60.0
"""How long after a line of the log there may be another one, with another text and with the same."""


class Wait:
    """One thing that may have to be waited for.

    Attributes:
        since: when the wait began.
    """

    def __init__(self, text: str, look: Callable[[], str] | None, clock: Callable[[], float]) -> None:
        self.since = clock()
        self._text = text
        self._seen = ""
        self._look = look
        self._clock = clock

    @property
    def text(self) -> str:
        """What is waited for, and what is known of it; empty: nothing."""
        return f"{self._text}: {self._seen}" if self._text and self._seen else self._text

    def say(self, text: str) -> None:
        """Tell what is waited for now; a wait that goes on keeps its beginning."""
        if not self._text:
            self.since = self._clock()
        self._text = text

    async def look(self) -> None:
        """Learn more about it, in a thread: what is looked at may lie on a disk that hangs."""
        if self._look is not None:
            self._seen = await trio.to_thread.run_sync(self._look, abandon_on_cancel=True)


class Waits:
    """All that is waited for at the moment; one event loop uses it.

    Args:
        clock: seconds that only grow.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._waits: list[Wait] = []
        self._written = ""
        self._written_at = clock() - SAME_SECONDS

    @contextmanager
    def on(self, text: str = "", look: Callable[[], str] | None = None) -> Iterator[Wait]:
        """Wait for something inside the context.

        Args:
            text: what it is; empty: `Wait.say` tells when there is something.
            look: says what more is known of it; called in a thread when the wait is long.
        """
        wait = Wait(text, look, self._clock)
        self._waits.append(wait)
        try:
            yield wait
        finally:
            self._waits.remove(wait)

    @property
    def text(self) -> str:
        """What has been waited for for long, the innermost where one is part of another; else empty."""
        wait = self._long()
        return wait.text if wait is not None else ""

    async def watch(self) -> None:
        """Look at what is waited for for long, and log it, until cancelled."""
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
            log.warning("waiting", reason=wait.text, seconds=round(now - wait.since, 1))
