"""A log-in on a spare connection that the engine carries: `log_in_again` without a task."""

import functools
from collections.abc import Callable, Sequence
from select import EPOLLIN

from msgspec.structs import replace

from wolfscale.event_loop import Descriptor
from wolfscale.mysql.auth import scramble
from wolfscale.mysql.errors import RemoteProtocolError, ServerError
from wolfscale.mysql.framing import packet
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.backend.log_in import of_log_in
from wolfscale.proxy.backend.log_in_answers import read_log_in_answers
from wolfscale.proxy.backend.spare_connections import Spare
from wolfscale.proxy.relay.engine import CHUNK_BYTES, Engine
from wolfscale.sockets import NOT_NOW, NonblockingStream


class SpareLogIn:
    """One of the user who has logged in there last, by a native password.

    Whatever goes wrong closes the connection: a task's log-in then learns why.

    Attributes:
        connection: the new session's, once `ok` has come; `closed` if none will.
        ok: the payload that the log-in ended in; empty until all that was sent is answered.
    """

    __slots__ = (
        "_challenge",
        "_commands",
        "_engine",
        "_received",
        "_spare",
        "_stream",
        "_watched",
        "connection",
        "ok",
    )

    def __init__(self, engine: Engine, spare: Spare) -> None:
        stream, asked = spare.connection.packets.stream, spare.connection.asked
        assert isinstance(stream, NonblockingStream)
        assert asked is not None
        self.ok = b""
        self.connection = spare.connection.for_next_session()
        self.connection.asked = asked
        _, self._challenge = asked
        self._engine = engine
        self._spare = spare
        self._stream = stream
        self._watched: Descriptor | None = None
        self._commands: tuple[bytes, ...] = ()
        self._received = b""

    def send(self, credentials: Credentials, change_of_user: bytes, settings: Sequence[bytes] = ()) -> None:
        """Send the command, the answer to the server's challenge, and what the session begins with."""
        assert credentials.sha1_password is not None
        settings = (*of_log_in(credentials.response.capabilities), *settings)
        self._commands = self.connection.setup_commands(settings, again=True)
        answer = scramble(credentials.sha1_password, self._challenge)
        request = packet(change_of_user, 0) + packet(answer, 2) + _packets(self._commands)
        if self.connection.packets.send_now(request) < len(request):
            self.connection.close()

    def wait(self, ended: Callable[[], None]) -> None:
        """Have this called when it has succeeded or failed; perhaps at once."""

        def on_readable() -> None:
            if self.has_ended():
                ended()

        if self.has_ended():
            ended()
        else:
            self._watched = self._stream.descriptor
            self._engine.watch(self._watched, EPOLLIN, on_readable)

    def has_ended(self) -> bool:
        """Read what has come; whether it has succeeded or failed by now."""
        try:
            while not (self.ok or self.connection.closed):
                self._take(self._stream.socket.recv(CHUNK_BYTES))
        except NOT_NOW:
            return False
        except (OSError, ServerError, RemoteProtocolError):
            self._close()
        return True

    def give_up(self) -> Spare:
        """Wait no longer; the connection for others, closed if answers are still to come."""
        if self._commands and not self.has_ended():
            self._close()
        return replace(self._spare, connection=self.connection)

    def _take(self, data: bytes) -> None:
        if not data:
            raise ConnectionResetError
        connection = self.connection
        self._received += data
        answers = read_log_in_answers(
            self._received, self._challenge, connection.capabilities, self._commands
        )
        if answers is not None:
            self._stop_waiting()
            self.ok, connection.tracker.status, variables, connection.timeouts = answers
            connection.variables.update(variables)

    def _close(self) -> None:
        self._stop_waiting()
        self.connection.close()

    def _stop_waiting(self) -> None:
        if self._watched is not None:
            self._engine.forget(self._watched)


@functools.lru_cache(maxsize=64)
def _packets(commands: tuple[bytes, ...]) -> bytes:
    return b"".join(packet(command, 0) for command in commands)
