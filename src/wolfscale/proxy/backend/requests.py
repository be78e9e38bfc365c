"""A request builds the bytes of a client's command for a server, and knows whether it can be resent."""

from typing import Protocol

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.errors import ProxyError


class Request(Protocol):
    """A request is a command that can be sent on either connection of a session."""

    @property
    def command(self) -> int:
        """Return the command byte."""
        ...

    @property
    def whole(self) -> bool:
        """Return whether the response is short and must be collected in one piece."""
        ...

    @property
    def once(self) -> bool:
        """Return whether the command can be sent only once, because the proxy does not keep it."""
        ...

    @property
    def cut_short(self) -> bool:
        """Return whether the server has certainly not received the whole command."""
        ...

    def on_response(self, connection: BackendConnection, data: bytes | bytearray) -> bytes | bytearray:
        """Inspect the last chunk of the response, and return the bytes that the client gets for it."""
        ...

    async def payload_for(self, connection: BackendConnection) -> bytes:
        """Make the connection ready for the command, and return the payload to send on it.

        Raises:
            ServerError: the connection cannot be made ready (a statement fails to prepare there).
        """
        ...

    async def send(self, connection: BackendConnection, payload: bytes) -> bool:
        """Send the payload built for this connection; return false if the connection broke before the end.

        Raises:
            ConnectionLost: the connection broke, and the server may have received the whole command.
        """
        ...


class CommandCutShort(ConnectionLost):
    """The connection broke before the server had the whole command, so the command was not executed."""


class NotExecuted(ProxyError):
    """A command that only its client can resend was certainly not executed (1213, 40001)."""

    def __init__(self, why: str, *, rolled_back: bool = False) -> None:
        also = ", and the transaction is rolled back" if rolled_back else ""
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            f"{why} in the middle of the command, which was not executed{also}: try it again",
        )


class TextRequest:
    """A text request is a command whose bytes are the same for every connection."""

    __slots__ = ("_payload", "command")

    whole = False
    once = False
    cut_short = False

    def __init__(self, payload: bytes) -> None:
        self._payload = payload
        self.command = payload[0]

    def on_response(self, connection: BackendConnection, data: bytes | bytearray) -> bytes | bytearray:
        """Return the last chunk of the response unchanged."""
        return data

    async def payload_for(self, connection: BackendConnection) -> bytes:
        """Return the payload unchanged."""
        return self._payload

    async def send(self, connection: BackendConnection, payload: bytes) -> bool:
        """Send the payload as one command."""
        await connection.packets.command(payload)
        return True
