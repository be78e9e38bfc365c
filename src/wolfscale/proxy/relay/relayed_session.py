"""A relayed session forwards one session's bytes in the relay, and is always in one `State`.

TASK -> COMMAND -> RESPONSE -> COMMAND           a command and its response are forwarded
        COMMAND -> STEP -> RESPONSE              the proxy's own commands come first
                   RESPONSE -> HELD -> COMMAND   the end of the response waits for its commit
                   RESPONSE <-> BLOCKED          the client cannot take a part of the response yet
COMMAND, RESPONSE, HELD -> ENDING -> COMMAND     the client cannot take the end of the response yet
any state -> TASK                                the session's task is needed
"""

from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from select import EPOLLIN, EPOLLOUT
from time import monotonic

import trio

from wolfscale.host.net.streams import NOT_NOW, NonblockingStream
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError
from wolfscale.mysql.framing import read_header
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.read_lease import Confirmation
from wolfscale.proxy.execution.freshness import CATCHING_UP, CONFIRMATION
from wolfscale.proxy.execution.steps import Confirm, Until, failure_of
from wolfscale.proxy.relay.fast_path import FastPath
from wolfscale.proxy.relay.own_steps import OwnCommands
from wolfscale.proxy.relay.relay import CHUNK_BYTES, MAX_COMMAND_BYTES, Arrival, BackendSocket, Relay
from wolfscale.proxy.relay.response_path import (
    BROKEN,
    DONE,
    FALL_BACK,
    HOLD,
    RETRY,
    SEND,
    STEP,
    UNKNOWN,
    Verdict,
)

QUEUED = "Waiting for its turn on a full machine"


class State(Enum):
    """A state names what a relayed session is waiting for."""

    TASK = auto()
    """The session's task is in control, and the relay watches none of the session's sockets."""
    COMMAND = auto()
    """The relay is waiting for the client's next command."""
    STEP = auto()
    """The command is kept until a step has ended: of a split transaction, a confirmation, or a wait."""
    RESPONSE = auto()
    """A server has the command, and the relay is waiting for its response."""
    HELD = auto()
    """The response is complete, but the log has not committed its GTID yet."""
    BLOCKED = auto()
    """The client's socket cannot take a part of the response yet, so the server is not read."""
    ENDING = auto()
    """The client's socket cannot take the end of the response yet."""


_TASK, _COMMAND, _STEP, _RESPONSE, _HELD, _BLOCKED, _ENDING = State
_BEGUN = (_STEP, _RESPONSE, _HELD, _BLOCKED)


class RelayedSession:
    """A relayed session forwards one session's commands and responses while its task has nothing to do."""

    __slots__ = (
        "_arrival",
        "_client",
        "_command",
        "_descriptor",
        "_end",
        "_ended",
        "_ends",
        "_failure",
        "_fast_path",
        "_has_turn",
        "_inbound",
        "_listening",
        "_outbound",
        "_own",
        "_receive",
        "_relay",
        "_request",
        "_resumed",
        "_send",
        "_state",
        "_task",
        "_turn_limit",
        "blocked_since",
        "has_begun",
    )

    def __init__(self, relay: Relay, client: PacketStream, fast_path: FastPath) -> None:
        """Create a relayed session for a client whose stream is a `NonblockingStream`."""
        stream = client.stream
        assert isinstance(stream, NonblockingStream)
        self._relay = relay
        self._client = client
        self._fast_path = fast_path
        self._receive = stream.socket.recv
        self._send = stream.socket.send
        self._descriptor = stream.socket.fileno()
        self._ends: dict[BackendConnection, BackendSocket] = {}
        self._end: BackendSocket | None = None
        """This backend socket has the current command."""
        self._command = b""
        """The current command is kept in case the session's task has to run it after all."""
        self._resumed = b""
        self._own: OwnCommands | None = None
        self._inbound = b""
        """The client has sent these bytes after the current command."""
        self._ended = False
        """This flag is true once the client has closed its sending side."""
        self._request = b""
        """The backend's socket could not take these bytes of the command yet."""
        self._turn_limit = relay.turns.limit
        self._has_turn = False
        """This flag is true while the current read is queued, or has its turn."""
        self._outbound = b""
        """The client's socket could not take these bytes of the response yet."""
        self.blocked_since = 0.0
        """While `is_sending`, the client's socket last had buffer space at this time."""
        self._listening = False
        """This flag is true while the relay watches the client's socket for input."""
        self._state = _TASK
        self.has_begun = False
        """The task was last woken for a command that the relay had begun, and a KILL may have named."""
        self._task: trio.lowlevel.Task | None = None
        self._arrival: Arrival | None = None
        self._failure: Exception | None = None

    @property
    def is_sending(self) -> bool:
        """Return whether the client has yet to take a part of a response."""
        return self._state in (_BLOCKED, _ENDING)

    @property
    def has_input(self) -> bool:
        """Return whether the relay holds bytes of the client that no server has yet."""
        return bool(self._inbound or self._request) or self._state is _STEP

    @property
    def kept_command(self) -> bytes:
        """Return the payload of a command that is kept until a step has ended, or b"" if there is none."""
        return self._command[4:] if self._state is _STEP else b""

    @property
    def wait_state(self) -> str:
        """Return what a read is waiting for, as the process list shows it, or "" if none is waiting."""
        if self._state is _STEP:
            step = self._fast_path.step
            return (
                CATCHING_UP if isinstance(step, Until) else CONFIRMATION if isinstance(step, Confirm) else ""
            )
        return QUEUED if self._relay.turns.is_queued(self) else ""

    def stop_waiting(self) -> bool:
        """Leave a statement that is kept for its steps to the task, and return whether there was one.

        The proxy's own commands end first, since they leave a transaction half open in between.
        """
        if self._state is not _STEP or not self._fast_path.kill_pending():
            return False
        if self._own is None:
            self._fast_path.take_over()
            self._apply_verdict(RETRY)
        return True

    def skip_queue(self) -> None:
        """Send a read that waits for its turn at once, so that a KILL finds it on its server."""
        if self._relay.turns.is_queued(self):
            self._end_turn()
            self.on_turn()

    async def relay_until_needed(self) -> Arrival:
        """Leave the session to the relay until its task is needed, and return the reason.

        Bytes in the buffer of the client's stream are handled first. This is a trio checkpoint if it has to
        wait. After a cancellation the relay holds nothing of the session, and both backend connections may be
        in the middle of a command, so the caller must close them.
        """
        self._fast_path.take_over()
        self._inbound = self._client.take_buffered()
        try:
            self._next()
            if self._arrival is None:
                self._task = trio.lowlevel.current_task()
                await trio.lowlevel.wait_task_rescheduled(self._on_cancelled)
        finally:
            self._leave()
            # The task's own response follows a command, whose sequence number was 0.
            self._client.next_sequence, self._client.has_responded = 1, self._fast_path.sent
        failure, self._failure = self._failure, None
        arrival, self._arrival = self._arrival, None
        if failure is not None:
            raise failure
        assert arrival is not None
        return arrival

    def take_resumed(self) -> bytes:
        """Return the payload of the command whose response the task finishes after `Arrival.RESPONSE`."""
        command, self._resumed = self._resumed, b""
        return command[4:]

    def _on_cancelled(self, _raise_cancel: Callable[[], None]) -> trio.lowlevel.Abort:
        self._task = None
        self._leave()
        return trio.lowlevel.Abort.SUCCEEDED

    def _leave(self) -> None:
        relay = self._relay
        self._turn_away()
        relay.let_go(self)
        self._end_turn()
        for end in self._ends.values():
            if end.watched:
                relay.forget(end.descriptor)
            end.stream.on_closing = None
        self._ends.clear()
        self._end = self._own = None
        self._state = _TASK
        self._command = self._request = self._outbound = b""
        if self._inbound:
            self._client.unread(self._inbound)
            self._inbound = b""

    def _arrive(self, arrival: Arrival) -> None:
        """Wake the session's task, and stop all relaying for the session until the task has run."""
        if self._arrival is None:
            self._arrival, self.has_begun = arrival, self._state in _BEGUN
            self._leave()
            task, self._task = self._task, None
            if task is not None:
                trio.lowlevel.reschedule(task)

    def call_idle_task(self) -> None:
        """Wake the session's task if no command is in progress or buffered."""
        if self._state is _COMMAND and not self._inbound:
            self._arrive(Arrival.IDLE)

    def give_up(self, connection: BackendConnection) -> bool:
        """Stop watching a connection so that a task can use it; return False if a command needs it."""
        if self._state is _TASK:
            return self._arrival is None
        end = self._ends.get(connection)
        if self._state is _STEP or (end is not None and end is self._end):
            return False
        if end is not None:
            self._relay.forget(end.descriptor)
            end.stream.on_closing = None
            del self._ends[connection]
        return True

    def _fail(self, error: Exception) -> None:
        """Pass an unexpected exception, which is a bug in the proxy, to the session's task to raise."""
        self._failure = error
        self._arrive(Arrival.BROKEN)

    def _listen(self) -> None:
        """Watch the client's socket for input."""
        self._listening = True
        self._relay.watch(self._descriptor, EPOLLIN, self.on_client)

    def _turn_away(self) -> None:
        """Stop watching the client's socket."""
        self._listening = False
        self._relay.forget(self._descriptor)

    # The client has sent something.

    def on_client(self) -> None:
        """Read from the client's socket, which has become readable."""
        # A slot is fast to read as an attribute, but slow to call as in `self._receive(...)`.
        receive = self._receive
        try:
            data = receive(CHUNK_BYTES)
        except NOT_NOW:
            return
        except OSError:
            data = b""
        try:
            size = len(data) - 4
            if size > 0 and self._state is _COMMAND and not self._inbound and read_header(data)[0] == size:
                self._command = data  # one whole command, as nearly always
                self._start(self._fast_path.request(data))
            elif self._state is not _COMMAND:
                # The client is pipelining, or has closed its sending side and may still read.
                self._inbound += data
                self._ended = not data
                self._turn_away()
            elif not data:
                self._arrive(Arrival.GONE)
            else:
                self._inbound += data
                self._next()
        except Exception as error:
            self._fail(error)

    def _next(self) -> None:
        """Continue with the client's buffered commands, now that no command is in progress."""
        self._state, self._end = _COMMAND, None
        if self._has_turn and self._end_turn():
            self._fast_path.note_quick()
        while data := self._inbound:
            if len(data) < 4:
                break
            end = 4 + (read_header(data)[0] & 0xFFFFFF)
            if end > MAX_COMMAND_BYTES:
                self._arrive(Arrival.COMMAND)
                return
            if len(data) < end:
                break
            if len(data) > end + 4 and self._begins_batch(data, end):
                self._arrive(Arrival.COMMAND)
                return
            self._command, self._inbound = data[:end], data[end:]
            if not self._start(self._fast_path.request(self._command)):
                return
        if self._ended:
            self._arrive(Arrival.GONE)
        elif not self._listening:
            self._listen()

    def _begins_batch(self, data: bytes, second: int) -> bool:
        """Return whether the first two buffered commands begin a batch, given the offset of the second."""
        end = second + 4 + read_header(data, second)[0]
        return (
            4 < second < end - 4
            and end <= len(data)
            and self._fast_path.begins_batch(data[4:second], data[second + 4 : end])
        )

    def _start(self, verdict: Verdict) -> bool:
        """Execute the verdict on the current command, and return whether the next one may follow now."""
        fast_path = self._fast_path
        if verdict is not SEND:
            if verdict is DONE:
                return self._deliver(done=True)
            if verdict is STEP:
                self._take_step()
            else:
                self._apply_verdict(RETRY)
            return False
        connection = fast_path.connection
        assert connection is not None
        end = self._ends.get(connection) or self._new_end(connection)
        if end is None:
            # The connection closed before the command was sent, so the task runs it from the start.
            self._apply_verdict(RETRY)
            return False
        if not fast_path.is_recorded:
            fast_path.record(self._command)
        self._state, self._end = _RESPONSE, end
        data, send = fast_path.data, end.send
        if self._turn_limit[0] and fast_path.takes_turn():
            self._has_turn = True
            if not self._relay.take_turn(self):
                self._request = bytes(data)
                return False
        try:
            sent = send(data)
        except NOT_NOW:
            sent = 0
        except OSError:
            self._apply_verdict(fast_path.lost())
            return False
        if sent < len(data) or not end.watched:
            self._request = bytes(data[sent:])
            self._watch(end)
        return False

    def on_turn(self) -> None:
        """Send the read that has waited for its turn."""
        try:
            end = self._end
            assert end is not None
            with suppress(OSError):  # `on_backend` meets the error again, as it does a full buffer.
                self._request = self._request[end.send(self._request) :]
            if self._request or not end.watched:
                self._watch(end)
        except Exception as error:
            self._fail(error)

    def _end_turn(self) -> bool:
        """End the current read's turn or its wait for one, and return whether it has run and was quick."""
        had_turn, self._has_turn = self._has_turn, False
        return had_turn and self._relay.turns.end(self)

    def _new_end(self, connection: BackendConnection) -> BackendSocket | None:
        if not connection.is_alive():
            return None
        end = self._ends[connection] = BackendSocket(connection, self.on_closing)
        return end

    # A step precedes the command.

    def _take_step(self) -> None:
        step, self._state = self._fast_path.step, _STEP
        assert step is not None
        if isinstance(step, Confirm):
            step.lease.ask(step.term, partial(self._on_confirmation, step))
            return
        if isinstance(step, Until):
            self._relay.park(self, step)
            return
        connection = step.connection
        end = self._end = self._ends.get(connection) or self._new_end(connection)
        is_sent = False
        if end is not None and not connection.closed:
            self._own = OwnCommands(step)
            # An idle connection has room for a few short commands.
            with suppress(OSError):
                is_sent = end.send(self._own.data) == len(self._own.data)
        if end is None or not is_sent:
            connection.closed = True
            self._after_step(ConnectionLost("the connection is closed"))
        elif not end.watched:
            self._watch(end)

    def _on_confirmation(self, step: Confirm, result: Confirmation) -> None:
        # The read may have been killed, and the session's next one must not count on an older response.
        if step is self._fast_path.step:
            self._guarded(lambda: self._after_step(failure_of(result)))

    def on_unparked(self) -> None:
        """Go on with a read whose wait for the replica has ended."""
        self._guarded(lambda: self._after_step(None))

    def _on_own_response(self, end: BackendSocket) -> None:
        own = self._own
        assert own is not None
        try:
            if not (data := end.receive(CHUNK_BYTES)):
                raise ConnectionLost("the server has closed the connection")
            is_done = own.feed(data)
        except NOT_NOW:
            return
        except (OSError, ConnectionLost, RemoteProtocolError) as error:
            self._part_with(end)
            self._after_step(ConnectionLost(str(error)))
            return
        if is_done:
            self._after_step(own.failure)

    def _after_step(self, failure: Exception | None) -> None:
        if self._state is _STEP:  # A confirmation may arrive after the session has ended.
            self._own = self._end = None
            self._start(self._fast_path.advance(failure))

    # A backend has sent something, or has buffer space again.

    def _watch(self, end: BackendSocket) -> None:
        end.watched = True
        mask = EPOLLIN | EPOLLOUT if self._request else EPOLLIN
        # The interpreter calls a Python function faster than a `partial`.
        self._relay.watch(end.descriptor, mask, lambda: self.on_backend(end))

    def on_backend(self, end: BackendSocket) -> None:
        """Handle a backend socket that is readable, or writable while a part of the command is unsent."""
        if end is not self._end or self._state is not _RESPONSE:
            if end is self._end and self._own is not None:
                self._guarded(lambda: self._on_own_response(end))
            else:
                # No request is pending, so the server is closing the connection. Its next use handles that.
                self._part_with(end)
            return
        if self._request and not self._send_request(end):
            return
        receive = end.receive
        try:
            data = receive(CHUNK_BYTES)
        except NOT_NOW:
            return
        except OSError:
            data = b""
        try:
            verdict = self._fast_path.response(data) if data else self._fast_path.lost()
            if verdict is not DONE:
                self._apply_verdict(verdict)
            elif self._deliver(done=True):
                self._next()
        except Exception as error:
            self._fail(error)

    def _send_request(self, end: BackendSocket) -> bool:
        """Send the rest of a command; return false if the connection broke."""
        self._end_turn()  # The server of a queued read is closing the connection.
        try:
            sent = end.send(self._request)
        except NOT_NOW:
            return True
        except OSError:
            self._apply_verdict(self._fast_path.lost())
            return False
        self._request = self._request[sent:]
        if not self._request:
            self._watch(end)
        return True

    def _part_with(self, end: BackendSocket) -> None:
        self._relay.forget(end.descriptor)
        end.watched = False
        end.connection.closed = True

    def on_closing(self, end: BackendSocket) -> None:
        """Handle a backend connection that another task is closing."""
        self._part_with(end)
        if end is self._end and self._own is not None:
            self._guarded(lambda: self._after_step(ConnectionLost("the connection was closed")))
        elif end is self._end and self._state is not _HELD:
            self._guarded(lambda: self._apply_verdict(self._fast_path.lost()))

    def on_view(self) -> None:
        """Handle a new view or position while the end of a response is held."""
        self._guarded(self._release)

    def _release(self) -> None:
        if (verdict := self._fast_path.release()) is not HOLD:
            self._relay.let_go(self)
            self._apply_verdict(verdict)

    def _guarded(self, step: Callable[[], None]) -> None:
        try:
            step()
        except Exception as error:
            self._fail(error)

    def _apply_verdict(self, verdict: Verdict) -> None:
        """Execute the verdict on a chunk of a response."""
        if verdict is DONE:
            if self._deliver(done=True):
                self._next()
        elif verdict is SEND:
            self._deliver(done=False)
        elif verdict is HOLD:
            self._state = _HELD
            self._relay.hold(self)
            # The node may have learned of the commit just before it could see that this worker waits.
            self._release()
        elif verdict is RETRY:
            self._inbound = self._command + self._inbound
            self._arrive(Arrival.COMMAND)
        elif verdict is FALL_BACK:
            self._resumed = self._command
            self._arrive(Arrival.RESPONSE)
        elif verdict is UNKNOWN:
            self._inbound = self._command + self._inbound
            self._arrive(Arrival.UNKNOWN)
        else:
            assert verdict is BROKEN
            self._arrive(Arrival.BROKEN)

    def _deliver(self, *, done: bool) -> bool:
        """Send the fast path's data to the client; return whether the client's socket took all of it."""
        data, send = self._fast_path.data, self._send
        if not data:
            return True
        self._fast_path.sent = True
        try:
            sent = send(data)
        except NOT_NOW:
            sent = 0
        except OSError:
            self._arrive(Arrival.GONE)
            return False
        if sent < len(data):
            self._block(bytes(data[sent:]), done=done)
            return False
        return True

    # The client's socket has no buffer space.

    def _block(self, rest: bytes, *, done: bool) -> None:
        """Stop reading from the backend until the client has taken the unsent bytes."""
        self._outbound, self.blocked_since = rest, monotonic()
        self._end_turn()
        end = self._end
        if end is not None and end.watched:
            self._relay.forget(end.descriptor)
            end.watched = False
        self._state, self._end = (_ENDING, None) if done else (_BLOCKED, end)
        self._listening = False
        self._relay.watch(self._descriptor, EPOLLOUT, self._on_writable)

    def _on_writable(self) -> None:
        """Send the unsent bytes to a client whose socket is writable again, and then continue."""
        self.blocked_since = monotonic()
        try:
            self._outbound = self._outbound[self._send(self._outbound) :]
        except NOT_NOW:
            return
        except OSError:
            self._arrive(Arrival.GONE)
            return
        if self._outbound:
            return
        if self._state is _ENDING:
            self._turn_away()
            self._guarded(self._next)
            return
        # If the client has already sent more, the rest is read after the response; otherwise keep listening.
        if self._inbound or self._ended:
            self._turn_away()
        else:
            self._listen()
        assert self._end is not None
        self._state = _RESPONSE
        self._watch(self._end)
