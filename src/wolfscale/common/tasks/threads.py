"""These helpers keep calls that may block, on a disk or a name server, out of the event loop's thread."""

import contextlib
from collections.abc import AsyncIterator, Callable

import trio

from wolfscale.common import logs

log = logs.logger("wolfscale.threads")


class Refresh:
    """A refresh updates a value in a thread, for callers that can go on with the previous value.

    One call runs at a time, outside trio's limit on threads. So a call that hangs costs one thread, and
    neither delays other work nor is delayed by it.

    Args:
        update: the blocking function, which stores its own result and handles the errors that it expects.

    Attributes:
        ended: the event that is set when the latest call has ended.
    """

    def __init__(self, update: Callable[[], None]) -> None:
        self.ended = trio.Event()
        self._update = update
        self._is_running = False
        self._began = 0.0

    def start(self) -> None:
        """Start a call, unless one is running."""
        if self._is_running:
            return
        token = trio.lowlevel.current_trio_token()
        ended = self.ended = trio.Event()
        self._is_running, self._began = True, trio.current_time()

        def finish(_outcome: object) -> None:
            self._is_running = False
            with contextlib.suppress(trio.RunFinishedError):
                token.run_sync_soon(ended.set)

        try:
            trio.lowlevel.start_thread_soon(self._call, finish)
        except RuntimeError as error:
            log.warning("a thread could not be started", reason=str(error))
            finish(None)

    async def run(self, wait_seconds: float) -> None:
        """Start or join a call, and wait until it has ended or has been running for that many seconds."""
        self.start()
        with trio.move_on_at(self._began + wait_seconds):
            await self.ended.wait()

    def _call(self) -> None:
        try:
            self._update()
        except Exception as error:
            log.error("a value could not be refreshed; the previous one stays in force", error=error)


@contextlib.asynccontextmanager
async def in_thread[Value](
    make: Callable[[], contextlib.AbstractContextManager[Value]],
) -> AsyncIterator[Value]:
    """Create, enter and leave a context manager in a thread; it cannot suppress the block's exception."""
    stack = contextlib.ExitStack()
    value = await trio.to_thread.run_sync(lambda: stack.enter_context(make()))
    try:
        yield value
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(stack.close)
