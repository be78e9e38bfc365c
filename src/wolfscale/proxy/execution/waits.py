"""A statement may wait in the proxy, and a KILL can interrupt such a wait.

A KILL QUERY marks the session's command. The runner sends no marked statement but COMMIT and ROLLBACK, so a
new wait needs no check of its own.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Protocol

import trio

from wolfscale.proxy.errors import ConnectionKilled, ProxyError, QueryInterrupted

RECEIVING = "Receiving the command"
"""A session shows this wait state while its command is streamed from the client to the leader."""


class LeaderWait(Protocol):
    """A statement that could also run without a leader waits for one through this interface."""

    @property
    def until(self) -> float:
        """Return the deadline of a wait that begins now, on trio's clock."""
        ...

    async def until_writable(self) -> None:
        """Wait until the cluster has a writable leader, or raise an exception that ends the wait early."""
        ...


class Waits:
    """This class tracks what one session is waiting for, and lets a KILL interrupt the wait.

    Attributes:
        state: the current wait as SHOW WOLFSCALE SESSIONS shows it, or "" if the session is not waiting.
        since: when the outermost of the current waits began, by the monotonic clock.
        is_sending: whether the task is sending the command to a server, which would not hear a KILL yet.
        outlasts_client: whether the command has steps left that must run even if its client leaves.
    """

    def __init__(self) -> None:
        self.state = ""
        self.since = 0.0
        self.is_sending = self.outlasts_client = False
        self._scope: trio.CancelScope | None = None
        self._interrupted: type[ProxyError] | None = None

    @property
    def is_interrupted(self) -> bool:
        """Return whether a KILL has interrupted the current command."""
        return self._interrupted is not None

    def begin_command(self) -> None:
        """Clear the previous command's interruption at the start of a new command."""
        self._interrupted = None

    def interrupt(self) -> bool:
        """End this command at its current or next wait or send; return whether it is waiting now."""
        return self._end(QueryInterrupted)

    def end(self) -> bool:
        """Interrupt the current wait and end the session for KILL; return whether it is waiting now."""
        return self._scope is not None and self._end(ConnectionKilled)

    def _end(self, error: type[ProxyError]) -> bool:
        self._interrupted = error
        if self._scope is None:
            return False
        self._scope.cancel()
        return True

    def check(self) -> None:
        """Raise an error if a KILL has interrupted the current command.

        Raises:
            QueryInterrupted: the command was killed.
            ConnectionKilled: the whole session was killed.
        """
        if self._interrupted is not None:
            raise self._interrupted

    @contextmanager
    def interruptible(self, state: str) -> Iterator[None]:
        """Enclose a wait that a KILL may cancel at any moment, because no server is running the command yet.

        Args:
            state: the wait state to show.

        Raises:
            QueryInterrupted: KILL QUERY cancelled the wait.
            ConnectionKilled: KILL CONNECTION cancelled the wait.
        """
        self.check()
        outer = self._scope
        with trio.CancelScope() as scope, self.named(state):
            self._scope = scope
            try:
                yield
            finally:
                self._scope = outer
        if scope.cancelled_caught:
            self.check()

    @contextmanager
    def named(self, state: str) -> Iterator[None]:
        """Show a wait state during the enclosed block, without letting a KILL cancel the block."""
        outer, self.state = self.state, state
        if not outer:
            self.since = time.monotonic()
        try:
            yield
        finally:
            self.state = outer
