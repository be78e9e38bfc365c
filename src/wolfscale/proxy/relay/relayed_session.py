"""A lane carries one session's bytes in the relay, and is always in one `State`.

TASK -> COMMAND -> RESPONSE -> COMMAND           a command is passed on, and its response
                   RESPONSE -> HELD -> COMMAND   the end of the response waits for its commit
                   RESPONSE <-> BLOCKED          the client has no room for a part of the response
COMMAND, RESPONSE, HELD -> ENDING -> COMMAND     the client has no room for its end
any state -> TASK                                the session's task is needed
"""

from collections.abc import Callable
from enum import Enum, auto
from select import EPOLLIN, EPOLLOUT

import trio

from wolfscale.mysql.framing import read_header
from wolfscale.mysql.transport import PacketStream
from wolfscale.net.streams import NOT_NOW, NonblockingStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.relay.fast_path import FastPath
from wolfscale.proxy.relay.relay import CHUNK_BYTES, MAX_COMMAND_BYTES, Arrival, BackendSocket, Relay
from wolfscale.proxy.relay.response_path import BROKEN, DONE, FALL_BACK, HOLD, REPLAY, SEND, UNKNOWN, Verdict


class State(Enum):
    """A state names what a lane waits for."""

    TASK = auto()
    """The session's task has the session, and the relay watches none of its sockets."""
    COMMAND = auto()
    """The lane waits for the client's next command."""
    RESPONSE = auto()
    """A server has a command, and the lane waits for its response."""
    HELD = auto()
    """The response is complete, but the log has not committed its GTID yet."""
    BLOCKED = auto()
    """The client has no room for a part of the response, so the server is not read."""
    ENDING = auto()
    """The client has no room for the end of the response."""


_TASK, _COMMAND, _RESPONSE, _HELD, _BLOCKED, _ENDING = State


class RelayedSession:
    """A lane relays one session while its task has nothing to do."""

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
        "_inbound",
        "_listening",
        "_outbound",
        "_receive",
        "_relay",
        "_request",
        "_send",
        "_state",
        "_task",
    )

    def __init__(self, relay: Relay, client: PacketStream, fast_path: FastPath) -> None:
        """Make a lane for a client whose stream is a `NonblockingStream`."""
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
        """Has the command that is under way."""
        self._command = b""
        """That command, to be given back if the session's task has to run it after all."""
        self._inbound = b""
        """What the client has sent after it."""
        self._ended = False
        """It will send nothing more."""
        self._request = b""
        """What the back end had no room for."""
        self._outbound = b""
        """What the client had no room for."""
        self._listening = False
        """Whether what the client sends is waited for."""
        self._state = _TASK
        self._task: trio.lowlevel.Task | None = None
        self._arrival: Arrival | None = None
        self._failure: Exception | None = None

    @property
    def is_sending(self) -> bool:
        """Whether the client has not taken all of an answer."""
        return self._state in (_BLOCKED, _ENDING)

    async def relay_until_needed(self) -> Arrival:
        """Leave the session to the engine until its task is needed.

        What the client's stream has buffered is taken first. A checkpoint if it has to wait. When cancelled,
        nothing of the session is in the engine any more, and both of its connections may be in the middle of
        something: close them.
        """
        self._fast_path.connection = None
        self._inbound = self._client.take_buffered()
        try:
            self._next()
            if self._arrival is None:
                self._task = trio.lowlevel.current_task()
                await trio.lowlevel.wait_task_rescheduled(self._on_cancelled)
        finally:
            self._leave()
        failure, self._failure = self._failure, None
        arrival, self._arrival = self._arrival, None
        if failure is not None:
            raise failure
        assert arrival is not None
        # What the task itself answers follows a command, whose number was 0.
        self._client.next_sequence = 1
        return arrival

    def _on_cancelled(self, _raise_cancel: Callable[[], None]) -> trio.lowlevel.Abort:
        self._task = None
        self._leave()
        return trio.lowlevel.Abort.SUCCEEDED

    def _leave(self) -> None:
        relay = self._relay
        self._turn_away()
        relay.let_go(self)
        for end in self._ends.values():
            if end.watched:
                relay.forget(end.descriptor)
            end.stream.on_closing = None
        self._ends.clear()
        self._end = None
        self._state = _TASK
        self._command = self._request = self._outbound = b""
        if self._inbound:
            self._client.unread(self._inbound)
            self._inbound = b""

    def _arrive(self, arrival: Arrival) -> None:
        """Wake the session's task. Until it runs, nothing more may happen here."""
        if self._arrival is None:
            self._arrival = arrival
            self._leave()
            task, self._task = self._task, None
            if task is not None:
                trio.lowlevel.reschedule(task)

    def call_idle_task(self) -> None:
        """Wake the session's task if nothing at all is under way."""
        if self._state is _COMMAND and not self._inbound:
            self._arrive(Arrival.IDLE)

    def _fail(self, error: Exception) -> None:
        """A bug of ours: the session's task raises it."""
        self._failure = error
        self._arrive(Arrival.BROKEN)

    def _listen(self) -> None:
        """Wait for what the client sends."""
        self._listening = True
        self._relay.watch(self._descriptor, EPOLLIN, self.on_client)

    def _turn_away(self) -> None:
        """Wait for nothing from the client."""
        self._listening = False
        self._relay.forget(self._descriptor)

    # The client has sent something.

    def on_client(self) -> None:
        """The client's socket is readable."""
        # Not `self._receive(...)`: a slot is read fast as an attribute, but not as the method of a call.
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
                self._take(data)  # one whole command, as nearly always
            elif self._state is not _COMMAND:
                # It sends on while its command is under way; or it has closed its side, and may still read.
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
        """Nothing is under way: go on with what the client has sent."""
        self._state, self._end = _COMMAND, None
        while data := self._inbound:
            if len(data) < 4:
                break
            end = 4 + (read_header(data)[0] & 0xFFFFFF)
            if end > MAX_COMMAND_BYTES:
                self._arrive(Arrival.COMMAND)
                return
            if len(data) < end:
                break
            self._inbound = data[end:]
            if not self._take(data[:end]):
                return
        if self._ended:
            self._arrive(Arrival.GONE)
        elif not self._listening:
            self._listen()

    def _take(self, command: bytes) -> bool:
        """Do with a command what is decided; whether it is answered, so that the next one may follow."""
        fast_path = self._fast_path
        verdict = fast_path.request(command)
        if verdict is DONE:
            return self._deliver(done=True)
        self._command = command
        if verdict is not SEND:
            self._answer(REPLAY)
            return False
        connection = fast_path.connection
        assert connection is not None
        end = self._ends.get(connection)
        if end is None:
            if not connection.is_alive():
                # Ended before the command was sent, which is run from the start.
                self._answer(REPLAY)
                return False
            end = self._ends[connection] = BackendSocket(connection, self.on_closing)
        self._state, self._end = _RESPONSE, end
        data, send = fast_path.data, end.send
        try:
            sent = send(data)
        except NOT_NOW:
            sent = 0
        except OSError:
            self._answer(fast_path.lost())
            return False
        if sent < len(data) or not end.watched:
            self._request = bytes(data[sent:])
            self._watch(end)
        return False

    # A back end has sent something, or has room again.

    def _watch(self, end: BackendSocket) -> None:
        end.watched = True
        mask = EPOLLIN | EPOLLOUT if self._request else EPOLLIN
        # The interpreter calls a function of its own kind at less cost than a `partial`.
        self._relay.watch(end.descriptor, mask, lambda: self.on_backend(end))

    def on_backend(self, end: BackendSocket) -> None:
        """A back end's socket is readable; or writable, if that was waited for."""
        if end is not self._end or self._state is not _RESPONSE:
            # Nothing was asked: it says that it closes. Its next use finds out what that means.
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
        fast_path = self._fast_path
        try:
            self._answer(fast_path.response(data) if data else fast_path.lost())
        except Exception as error:
            self._fail(error)

    def _send_request(self, end: BackendSocket) -> bool:
        """Send the rest of a command; false if the connection broke."""
        try:
            sent = end.send(self._request)
        except NOT_NOW:
            return True
        except OSError:
            self._answer(self._fast_path.lost())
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
        """Another task closes this connection."""
        self._part_with(end)
        if end is self._end and self._state is not _HELD:
            self._guarded(lambda: self._answer(self._fast_path.lost()))

    def on_view(self) -> None:
        """The view has changed while the end of a response is held."""
        self._guarded(self._release)

    def _release(self) -> None:
        verdict = self._fast_path.release()
        if verdict is not HOLD:
            self._relay.let_go(self)
            self._answer(verdict)

    def _guarded(self, step: Callable[[], None]) -> None:
        try:
            step()
        except Exception as error:
            self._fail(error)

    def _answer(self, verdict: Verdict) -> None:
        """Do with a response, or with the end of one, what was decided."""
        if verdict is DONE:
            if self._deliver(done=True):
                self._next()
        elif verdict is SEND:
            self._deliver(done=False)
        elif verdict is HOLD:
            self._state = _HELD
            self._relay.hold(self)
            # The node may have heard of the commit just before it could see that somebody waits.
            self._release()
        elif verdict is REPLAY:
            self._inbound = self._command + self._inbound
            self._arrive(Arrival.COMMAND)
        elif verdict is FALL_BACK:
            self._arrive(Arrival.RESPONSE)
        elif verdict is UNKNOWN:
            self._inbound = self._command + self._inbound
            self._arrive(Arrival.UNKNOWN)
        else:
            assert verdict is BROKEN
            self._arrive(Arrival.BROKEN)

    def _deliver(self, *, done: bool) -> bool:
        """Send the client what was decided on; false unless it took everything."""
        data = self._fast_path.data
        if not data:
            return True
        self._fast_path.sent = True
        try:
            sent = self._send(data)
        except NOT_NOW:
            sent = 0
        except OSError:
            self._arrive(Arrival.GONE)
            return False
        if sent < len(data):
            self._block(bytes(data[sent:]), done=done)
            return False
        return True

    # The client has no room.

    def _block(self, rest: bytes, *, done: bool) -> None:
        """Read no more from the back end until the client has taken this."""
        self._outbound = rest
        end = self._end
        if end is not None and end.watched:
            self._relay.forget(end.descriptor)
            end.watched = False
        self._state, self._end = (_ENDING, None) if done else (_BLOCKED, end)
        self._listening = False
        self._relay.watch(self._descriptor, EPOLLOUT, self._on_room)

    def _on_room(self) -> None:
        """Send the client what it had no room for; once it has all of that, continue."""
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
        # What the client sends meanwhile is read when the response has ended, or now if nothing has come yet.
        if self._inbound or self._ended:
            self._turn_away()
        else:
            self._listen()
        assert self._end is not None
        self._state = _RESPONSE
        self._watch(self._end)
