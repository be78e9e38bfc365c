"""The log-in of a client from a regular's address: its server is asked while the client is greeted.

The client is let in when it has said what was expected and the server has agreed. The server has looked at
account and schema after the client connected, so its word is as fresh as in any other log-in.
"""

import functools
from collections.abc import Callable
from select import EPOLLIN

from msgspec.structs import replace

from wolfscale.mysql.auth import new_salt
from wolfscale.mysql.framing import packet
from wolfscale.mysql.handshake import build_greeting
from wolfscale.mysql.results import rewrite_ok
from wolfscale.proxy.backend.spare_connections import Spare
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.login.login import LoggedIn
from wolfscale.proxy.login.regulars import Regular
from wolfscale.proxy.relay.engine import CHUNK_BYTES, Engine
from wolfscale.proxy.relay.spare_log_in import SpareLogIn
from wolfscale.proxy.session.client import Client
from wolfscale.sockets import NOT_NOW


class ExpectedLogIn:
    """One that is under way in the engine.

    Attributes:
        greeting: what the client was sent.
    """

    __slots__ = (
        "_client",
        "_descriptor",
        "_ended",
        "_engine",
        "_is_asked",
        "_is_expected",
        "_needed",
        "_regular",
        "_said",
        "_server",
        "_views",
        "greeting",
    )

    def __init__(
        self,
        client: Client,
        regular: Regular,
        spare: Spare,
        engine: Engine,
        views: Views,
        ended: Callable[[Client], None],
    ) -> None:
        """Begin at both sides.

        Args:
            client: has been sent nothing.
            regular: who it is expected to be.
            spare: a connection to the server beside the node on which that one has logged in before.
            engine: waits for both.
            views: tell whether that server has applied what a log-in needs.
            ended: called when both sides have answered; `let_in` or `give_up` has to follow.
        """
        self.greeting = replace(regular.greeting, connection_id=client.id, salt=new_salt())
        client.packets.send_now(packet(build_greeting(self.greeting), 0))
        self._client = client
        self._regular = regular
        self._engine = engine
        self._views = views
        self._ended = ended
        self._said: bytes | None = None
        self._is_expected = self._is_asked = False
        self._server = SpareLogIn(engine, spare)
        self._needed = views.progress.known_sequence
        if views.progress.applied_sequence < self._needed:
            views.on_waits_for_server()
            engine.hold(self)
        self.on_view()
        self._descriptor = client.stream.descriptor
        engine.watch(self._descriptor, EPOLLIN, self._on_client)

    def expected(self) -> LoggedIn:
        """What will come of it if the client is let in; its connection's variables are not known yet."""
        regular, header = self._regular, self._client.proxy_header
        credentials = replace(regular.credentials, proxy_header=header, challenge=self.greeting.salt)
        return LoggedIn(
            connection=self._server.connection, credentials=credentials, database=regular.database
        )

    def on_view(self) -> None:
        """Ask the server once it has every account and schema that was known when the client came."""
        if self._views.progress.applied_sequence >= self._needed:
            self._engine.let_go(self)
            self._server.send(self._regular.credentials, self._regular.change_of_user)
            self._is_asked = True
            self._go_on()

    def _on_client(self) -> None:
        try:
            self._said = self._client.stream.socket.recv(CHUNK_BYTES)
        except NOT_NOW:
            return
        except OSError:
            self._said = b""  # a task finds that it is gone
        self._engine.forget(self._descriptor)
        self._is_expected = self._regular.is_repeated_by(self._said, self.greeting.salt)
        self._go_on()

    def _go_on(self) -> None:
        # Also where the client is another one: the connection is worth keeping.
        if self._is_asked and self._said is not None:
            self._server.wait(functools.partial(self._ended, self._client))

    def let_in(self) -> bool:
        """Tell the client that it is logged in; false: it is not, and has been told nothing."""
        credentials, ok = self._regular.credentials, self._server.ok
        if not (ok and self._is_expected):
            return False
        told = _told(ok, credentials.response.capabilities, credentials.client_capabilities)
        self._client.packets.send_now(told)
        return True

    def give_up(self) -> Spare:
        """Leave the client as one that was greeted and not listened to yet; the connection, for others."""
        self._engine.forget(self._descriptor)
        self._engine.let_go(self)
        self._client.packets.unread(self._said or b"")
        return self._server.give_up()


@functools.lru_cache(maxsize=64)
def _told(ok: bytes, capabilities: int, client_capabilities: int) -> bytes:
    """The packet that ends a log-in, as the client gets it."""
    return packet(rewrite_ok(ok, capabilities, client_capabilities), 2)
