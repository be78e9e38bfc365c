"""This module interrupts a session's statement, or ends the session, from outside the session's task.

The node of the MariaDB that runs the statement sends the KILL, with the node's account. A statement that is
committing is waited for, because an interrupted commit would complete without a majority. A wait inside the
proxy (`execution.waits`) is cancelled at once, and a statement that is not on a server is sent to none.
"""

import contextlib
import time

import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.execution.connections import Connections, Phase
from wolfscale.proxy.execution.leader_opening import LOGGING_IN
from wolfscale.proxy.execution.waits import RECEIVING
from wolfscale.proxy.relay.relayed_session import RelayedSession

COMMIT_SECONDS = 5.0
"""A KILL waits this long for a commit to end."""
LAST_WORD_SECONDS = 2.0
"""A killed session has this long to end by itself before its task is cancelled."""
_AGAIN_SECONDS = (0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 1.0)
"""A statement that keeps running is interrupted again after each of these pauses."""
_POLL_SECONDS = 0.02
_BRIEF_SECONDS = 0.2
"""A stop lets a command run this long, so as to spare the proxy's own queries behind a statement."""
_Command = tuple[BackendConnection, float]
"""A running command is identified by its connection and its start time."""


class Interruption:
    """An interruption executes a KILL against one session.

    Attributes:
        scope: the cancel scope of the session's task; cancelling it ends the session.
        ended: the event that is set when the session's task has stopped serving.
    """

    def __init__(self, connections: Connections, backends: Backends, relayed: RelayedSession | None) -> None:
        self.scope = trio.CancelScope()
        self.ended = trio.Event()
        self._connections = connections
        self._backends = backends
        self._relayed = relayed
        self._under_way = 0
        """This many KILL statements are on their way to a server."""
        self._changes = Changes()

    @property
    def running_on(self) -> BackendConnection | None:
        """Return the connection that is running the session's statement, or None."""
        for connection in self._connections.held:
            if not connection.closed and not connection.tracker.done:
                return connection
        return None

    async def interrupt(self, *, unasked: bool = False) -> bool:
        """Interrupt the session's statement, if any; return false if it has not ended within the timeout.

        Args:
            unasked: no user has asked for it, so return false at once if it would do harm.
        """
        connections = self._connections
        if connections.phase is Phase.OPEN:
            connections.phase = Phase.OUTDATED  # The relay must begin no command before `forget`.
        if connections.waits.interrupt() or (self._relayed is not None and self._relayed.stop_waiting()):
            return True
        with trio.move_on_after(COMMIT_SECONDS):
            # The leader runs a command only once it has all of it, and has no id to kill before the login.
            await self._until_past(RECEIVING, LOGGING_IN)
            return await self._interrupt_until_heard(unasked=unasked)
        return False

    async def forget(self) -> None:
        """Keep a KILL QUERY from the next command. The session's task calls this between two commands."""
        while self._under_way:
            await self._changes.wait()
        self._connections.waits.begin_command()

    async def keep_interrupting(self) -> None:
        """Interrupt whatever the session runs or waits for, where that does no harm, until cancelled."""
        waits = self._connections.waits
        while True:
            waits.interrupt()
            running = self.running_on
            if running is not None and time.monotonic() - running.used >= _BRIEF_SECONDS:
                is_in_steps = waits.outlasts_client
                if not await self.interrupt(unasked=True):
                    await trio.sleep(_BRIEF_SECONDS)
                elif is_in_steps:
                    await trio.sleep_forever()  # the remaining steps take back the earlier ones
            await trio.sleep(_POLL_SECONDS)

    async def _until_past(self, *states: str) -> None:
        waits = self._connections.waits
        while waits.state in states or waits.is_sending:
            await trio.sleep(_POLL_SECONDS)

    async def _interrupt_until_heard(self, *, unasked: bool) -> bool:
        if not self._connections.waits.is_interrupted:
            return True  # The command has ended meanwhile.
        if self._relayed is not None:
            self._relayed.skip_queue()
        command = self._command()
        # MariaDB forgets a KILL QUERY that comes before it has read the command.
        for pause in _AGAIN_SECONDS:
            if not await self._interrupt(command, connection=False, unasked=unasked):
                return False
            if await self._has_ended(command, pause):
                break
        return True

    async def end(self) -> bool:
        """End the session; return false if its statement outlasts the timeout, and the session continues."""
        with trio.move_on_after(COMMIT_SECONDS) as waiting:
            await self._until_past(LOGGING_IN)
        if waiting.cancelled_caught:
            return False
        before, self._connections.phase = self._connections.phase, Phase.KILLED
        if self._connections.waits.end():
            with trio.move_on_after(LAST_WORD_SECONDS):
                await self.ended.wait()
            self.scope.cancel()
            return True
        command = self._command()
        done = await self._interrupt(command, connection=True)
        if done:
            self._connections.phase = Phase.KILLED
            await self._has_ended(command, LAST_WORD_SECONDS)
            self.scope.cancel()
        else:
            # Another KILL may be in progress, which marks the session again if it succeeds.
            self._connections.phase = Phase.OPEN if before is Phase.KILLED else before
        return done

    async def _interrupt(self, command: _Command | None, *, connection: bool, unasked: bool = False) -> bool:
        if command is None or command != self._command():
            return True
        running, _ = command
        running.interrupted = time.monotonic()
        done = False
        self._under_way += 1
        try:
            # If the leader is being lost, the statement ends with it.
            with contextlib.suppress(ControlLost):
                done = await self._send_kill(running, connection=connection, unasked=unasked)
        finally:
            self._under_way -= 1
            self._changes.notify()
        return done or (not unasked and await self._has_ended(command, COMMIT_SECONDS))

    async def _send_kill(self, running: BackendConnection, *, connection: bool, unasked: bool) -> bool:
        backends, chosen, number = self._backends, self._connections.chosen, running.connection_id
        if chosen is not None and running is chosen.connection and chosen.address:
            return await backends.node.interrupt_at(chosen.address, number, connection=connection)
        node = backends.node if running.leader else backends.reading_node
        return node is not None and await node.interrupt(
            number, leader=running.leader, term=running.term, connection=connection, unasked=unasked
        )

    def _command(self) -> _Command | None:
        running = self.running_on
        return None if running is None else (running, running.used)

    async def _has_ended(self, command: _Command | None, seconds: float) -> bool:
        # No event signals the end of a statement that the relay forwards, so poll for it.
        with trio.move_on_after(seconds):
            while command is not None and self._command() == command:
                await trio.sleep(_POLL_SECONDS)
            return True
        return False
