"""The pool keeps ended sessions' connections to the local MariaDB for reuse.

A new connection costs a server thread and the wait for a greeting. So an ended session's connection is reset
and kept for a few seconds. It serves only the same account from the same address, which logs in on it again.
That rests on three checks:

* The session has run only commands and statements that a reset is known to undo (`state.reuse`).
* At the session's end, the connection is reset and checked for state that stored programs can leave beyond a
  reset (`wolfscale.mysql.session_reset`). The list there comes from the source of MariaDB 10.11 and 11.8, and
  must be reviewed for each new series.
* After the next login, the server confirms the same `user@host` and the limits of a new connection.

Nothing is pooled if the server has `init_connect`, which it runs for new connections only, or a global
`max_user_connections`. Nor are a follower's connections to the leader: a reset and a login on one take more
bytecodes than a new connection does.
"""

import math
import time
from collections import defaultdict, deque

import msgspec
import trio

from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.constants import Capability
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.handshake import HandshakeResponse
from wolfscale.mysql.proxy_protocol import client_address
from wolfscale.mysql.session_reset import END_SESSION, parse_ended
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.cluster.processes import POOLED
from wolfscale.proxy.cluster.view import View

MAX_ENTRIES = 64
"""A worker pools at most this many connections."""
LOCAL_SECONDS = 2.0
"""A connection stays in the pool this long."""
MAX_LOCAL = 16
"""A worker pools at most this many connections for one client address."""
STEP_SECONDS = 1.0
"""The pool checks for expired connections this often."""
RESET_SECONDS = 1.0


class PooledConnection(msgspec.Struct, frozen=True):
    """A pooled connection records the account that used it last.

    Attributes:
        connection: the idle connection.
        credentials: the credentials of its last session.
        identity: the account and limits, which the next login must not change.
        until: when the connection expires, by the monotonic clock.
    """

    connection: BackendConnection
    credentials: Credentials
    identity: bytes
    until: float

    def fits(self, response: HandshakeResponse) -> bool:
        """Return whether a client has the same user name, and the capabilities that no login can change."""
        last = self.credentials.response
        # CONNECT_WITH_DB may differ, because COM_CHANGE_USER always has a field for the schema.
        different = (last.capabilities ^ response.capabilities) & ~Capability.CONNECT_WITH_DB
        return last.user == response.user and not different


class ConnectionPool:
    """A connection pool keeps the connections of one worker's ended sessions for reuse.

    Attributes:
        taken: how many connections were reused.
    """

    def __init__(self) -> None:
        self.taken = 0
        self._pooled: dict[bytes, deque[PooledConnection]] = defaultdict(deque)
        self._count = 0
        self._runs = False

    async def keep(self, connection: BackendConnection, credentials: Credentials) -> bool:
        """Reset an idle connection and pool it; return false if the caller must close it instead.

        Args:
            connection: the ended session's connection.
            credentials: its client's credentials. A connection with TLS is not worth pooling.
        """
        key = _host(credentials.proxy_header)
        if not self._make_space(connection, credentials, key):
            return False
        # Count the connection during its reset too, so that the limit holds.
        self._count += 1
        ended = None
        try:
            with trio.move_on_after(RESET_SECONDS, shield=True):
                ended = parse_ended(await connection.run_all(END_SESSION))
        except ConnectionLost, ServerError, RemoteProtocolError:
            pass
        finally:
            self._count -= 1
        if ended is None or ended.is_restricted or not self._runs:
            return False
        until = time.monotonic() + LOCAL_SECONDS
        self._pooled[key].append(PooledConnection(connection, credentials, ended.identity, until))
        self._count += 1
        return True

    def _make_space(self, connection: BackendConnection, credentials: Credentials, key: bytes) -> bool:
        """Return whether a connection can be pooled, evicting another one if necessary.

        A full pool evicts the address's oldest connection if that has another user or other capabilities.
        """
        if not self._runs or connection.closed or not connection.tracker.done:
            return False
        if not isinstance(connection.packets.stream, NonblockingStream) or credentials.tls:
            return False
        of_host = self._pooled.get(key, deque())
        if self._count < MAX_ENTRIES and len(of_host) < MAX_LOCAL:
            return True
        if not of_host or of_host[0].fits(credentials.response):
            return False
        self._count -= 1
        of_host.popleft().connection.close()
        return True

    def has_local(self, proxy_header: bytes) -> bool:
        """Return whether the pool has a connection for the client's address."""
        return bool(self._pooled.get(_host(proxy_header)))

    def take_local(
        self, proxy_header: bytes, response: HandshakeResponse, view: View
    ) -> PooledConnection | None:
        """Take a pooled connection that fits a client that is logging in, or return None."""
        key, leads = _host(proxy_header), view.is_leader and view.writable
        found, gone = None, []
        # Take the newest connection, so that the others expire when fewer are needed.
        for pooled in reversed(self._pooled.get(key, ())):
            if pooled.connection.term != view.term or not pooled.connection.is_alive():
                gone.append(pooled)
            elif pooled.connection.leader is leads and pooled.fits(response):
                found = pooled
                break
        self.taken += found is not None
        for pooled in gone if found is None else (*gone, found):
            self._pooled[key].remove(pooled)
            self._count -= 1
        for pooled in gone:
            pooled.connection.close()
        return found

    def described(self) -> list[dict[str, str]]:
        """Describe pooled leader connections as session rows, so that process lists can leave them out."""
        return [
            {
                "Id": str(pooled.connection.connection_id),
                "User": pooled.credentials.response.user_name,
                "Host": client_address(pooled.credentials.proxy_header),
                "Db": "",
                "Command": "Sleep",
                "Time": "0",
                "State": "Idle",
                "Info": "",
                "Runs_on": "",
                "Connected_seconds": "0",
                "Leader_id": str(pooled.connection.connection_id),
                POOLED: "yes",
            }
            for of_host in self._pooled.values()
            for pooled in of_host
            if pooled.connection.leader
        ]

    async def run(self) -> None:
        """Keep the pool open and close expired connections until cancelled; then close all of them."""
        self._runs = True
        try:
            while True:
                await sleep_aligned(STEP_SECONDS)
                self._close_until(time.monotonic())
        finally:
            self._runs = False
            self._close_until(math.inf)

    def _close_until(self, moment: float) -> None:
        for key, of_host in list(self._pooled.items()):
            while of_host and of_host[0].until <= moment:
                self._count -= 1
                of_host.popleft().connection.close()
            if not of_host:
                del self._pooled[key]


def _host(proxy_header: bytes) -> bytes:
    words = proxy_header.split(maxsplit=3)
    return words[2] if len(words) > 2 else b""
