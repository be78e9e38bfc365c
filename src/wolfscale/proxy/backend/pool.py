"""The pool of connections to the MariaDB beside the node whose sessions have ended.

A new connection costs a thread of the server's and the wait for its greeting. So an ended session's
connection is reset and kept for some seconds. It serves only the same account from the same address, which
logs in on it again (`wolfscale.mysql.session_reset`).
"""

import math
import time
from collections import defaultdict, deque

import msgspec
import trio

from wolfscale.mysql.constants import Capability
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.handshake import HandshakeResponse
from wolfscale.mysql.proxy_protocol import client_address
from wolfscale.mysql.session_reset import END_SESSION, parse_ended
from wolfscale.net.streams import NonblockingStream
from wolfscale.net.timers import sleep_aligned
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.cluster.processes import SPARE
from wolfscale.proxy.cluster.view import View

MAX_ENTRIES = 64
"""Of one worker."""
LOCAL_SECONDS = 2.0
"""How long a connection is kept."""
MAX_LOCAL = 16
"""From one address."""
STEP_SECONDS = 1.0
"""Between two looks for those that nobody has taken."""
RESET_SECONDS = 1.0


class PooledConnection(msgspec.Struct, frozen=True):
    """A connection, and whose it was.

    Attributes:
        connection: nothing is under way on it.
        credentials: of its last session.
        identity: what the next login must not change.
        until: how long it is kept, by the monotonic clock.
    """

    connection: BackendConnection
    credentials: Credentials
    identity: bytes
    until: float

    def fits(self, response: HandshakeResponse) -> bool:
        """Tell whether a client has the same user name, and the options that no login can change."""
        last = self.credentials.response
        # Whether a login names a schema: COM_CHANGE_USER has room for one in any case.
        different = (last.capabilities ^ response.capabilities) & ~Capability.CONNECT_WITH_DB
        return last.user == response.user and not different


class ConnectionPool:
    """Those of one worker.

    Attributes:
        taken: how many have been taken over.
    """

    def __init__(self) -> None:
        self.taken = 0
        self._spare: dict[bytes, deque[PooledConnection]] = defaultdict(deque)
        self._count = 0
        self._runs = False

    async def keep(self, connection: BackendConnection, credentials: Credentials) -> bool:
        """Reset a connection on which nothing is under way, and keep it; false: the caller must close it.

        Args:
            connection: the session's.
            credentials: its client's. Under TLS a connection is not worth keeping.
        """
        key = _host(credentials.proxy_header)
        if not self._make_room(connection, credentials, key):
            return False
        # Counted while it is being reset, so that the bound holds.
        self._count += 1
        ended = None
        try:
            with trio.move_on_after(RESET_SECONDS, shield=True):
                ended = parse_ended(await connection.run_all(END_SESSION))
        except (ConnectionLost, ServerError, RemoteProtocolError):
            pass
        finally:
            self._count -= 1
        if ended is None or ended.is_restricted or not self._runs:
            return False
        until = time.monotonic() + LOCAL_SECONDS
        self._spare[key].append(PooledConnection(connection, credentials, ended.identity, until))
        self._count += 1
        return True

    def _make_room(self, connection: BackendConnection, credentials: Credentials, key: bytes) -> bool:
        """Whether one can be kept; where there are too many, in place of one that its like cannot use."""
        if not self._runs or connection.closed or not connection.tracker.done:
            return False
        if not isinstance(connection.packets.stream, NonblockingStream) or credentials.tls:
            return False
        spares = self._spare.get(key, deque())
        if self._count < MAX_ENTRIES and len(spares) < MAX_LOCAL:
            return True
        if not spares or spares[0].fits(credentials.response):
            return False
        self._count -= 1
        spares.popleft().connection.close()
        return True

    def has_local(self, proxy_header: bytes) -> bool:
        """Whether `take_local` may find one."""
        return bool(self._spare.get(_host(proxy_header)))

    def take_local(
        self, proxy_header: bytes, response: HandshakeResponse, view: View
    ) -> PooledConnection | None:
        """Take a connection to the server beside the node for a client that logs in; None: there is none."""
        key, leads = _host(proxy_header), view.is_leader and view.writable
        found, gone = None, []
        # The newest, so that the others can go when fewer are needed.
        for spare in reversed(self._spare.get(key, ())):
            if spare.connection.term != view.term or not spare.connection.is_alive():
                gone.append(spare)
            elif spare.connection.leader is leads and spare.fits(response):
                found = spare
                break
        self.taken += found is not None
        for spare in gone if found is None else (*gone, found):
            self._spare[key].remove(spare)
            self._count -= 1
        for spare in gone:
            spare.connection.close()
        return found

    def described(self) -> list[dict[str, str]]:
        """Rows as those of sessions, by the leader's own ids: so that no list takes them for somebody's."""
        return [
            {
                "Id": str(spare.connection.connection_id),
                "User": spare.credentials.response.user_name,
                "Host": client_address(spare.credentials.proxy_header),
                "Db": "",
                "Command": "Sleep",
                "Time": "0",
                "State": "Idle",
                "Info": "",
                "Runs_on": "",
                "Connected_seconds": "0",
                "Leader_id": str(spare.connection.connection_id),
                SPARE: "yes",
            }
            for spares in self._spare.values()
            for spare in spares
            if spare.connection.leader
        ]

    async def run(self) -> None:
        """Have some, and close those that nobody takes, until cancelled; then all."""
        self._runs = True
        try:
            while True:
                await sleep_aligned(STEP_SECONDS)
                self._close_until(time.monotonic())
        finally:
            self._runs = False
            self._close_until(math.inf)

    def _close_until(self, moment: float) -> None:
        for key, spares in list(self._spare.items()):
            while spares and spares[0].until <= moment:
                self._count -= 1
                spares.popleft().connection.close()
            if not spares:
                del self._spare[key]


def _host(proxy_header: bytes) -> bytes:
    words = proxy_header.split(maxsplit=3)
    return words[2] if len(words) > 2 else b""
