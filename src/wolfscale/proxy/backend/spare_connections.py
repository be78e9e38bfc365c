"""Connections to MariaDB whose sessions have ended, for those that begin.

A new connection is much for a client that connects for each request: it costs a thread of the server's,
and a greeting to wait for, from another node's with a journey there. So an ended session
leaves its own here for some seconds, and a session whose client comes from the same address takes it over. It
logs in on it as any client does with COM_CHANGE_USER: account, password and grants are looked at anew.
"""

import math
import time
from collections import defaultdict, deque
from collections.abc import Callable

import msgspec
import trio

from wolfscale.beat import sleep_a_beat
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.proxy_protocol import client_address
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.cluster.processes import SPARE
from wolfscale.proxy.cluster.view import View
from wolfscale.sockets import NonblockingStream

MOST = 64
"""Of one worker."""
KEPT_SECONDS = 10.0
"""To another node's server."""
LOCAL_SECONDS = 2.0
"""To the one beside the node, where a new one costs less."""
MOST_LOCAL = 16
"""To that one, from one address."""
STEP_SECONDS = 1.0
"""Between two looks for those that nobody has taken."""
RESET_SECONDS = 1.0
RULES_SECONDS = 1.0
"""How long a server is taken to allow what it has allowed."""

_RESET = bytes((Command.RESET_CONNECTION,))
# What the server does at a new connection only, and bounds that connections without a session would use up:
# that of the account, which a reset connection does not count for, and that of all accounts.
_ASK = bytes((Command.QUERY,)) + (
    b"SELECT @@init_connect, @@max_user_connections, @@GLOBAL.max_user_connections"
)


_Key = tuple[bytes, bool]
"""The client's address, and whether the server is the one beside the node."""


class Spare(msgspec.Struct, frozen=True):
    """A connection, and whose it was.

    Attributes:
        connection: nothing is under way on it.
        credentials: of its last session.
        until: how long it is kept, by the monotonic clock.
        key: where.
    """

    connection: BackendConnection
    credentials: Credentials
    until: float
    key: _Key

    def fits(self, capabilities: int, *, tls: bool) -> bool:
        """Whether what a log-in does not change is as the next session needs it."""
        response = self.credentials.response
        # Whether a log-in names a schema: COM_CHANGE_USER has room for one in any case.
        different = (response.capabilities ^ capabilities) & ~Capability.CONNECT_WITH_DB
        return not different and self.credentials.tls == tls


class SpareConnections:
    """Those of one worker.

    Args:
        keeps_local: all its sessions have the same server beside their node.

    Attributes:
        taken: how many have been taken over.
    """

    def __init__(self, *, keeps_local: bool = False) -> None:
        self.taken = 0
        self._keeps_local = keeps_local
        self._spare: dict[_Key, deque[Spare]] = defaultdict(deque)
        self._count = 0
        self._runs = False
        self._allowed: dict[tuple[int, bytes], float] = {}
        """Until when a server, by its term, is taken to let an account have idle connections."""

    async def keep(
        self,
        connection: BackendConnection,
        credentials: Credentials,
        *,
        local: bool = False,
        plain: bool = False,
    ) -> bool:
        """Take a connection on which nothing is under way or left; false: it cannot be kept.

        Args:
            connection: the session's.
            credentials: its client's.
            local: the server is the one beside the node. Under TLS a connection to it is not worth keeping.
            plain: the session has done nothing but what the relay engine carries, which leaves nothing that
                others would wait for.
        """
        if plain and self.keep_at_once(connection, credentials, local=local):
            return True
        key = _host(credentials.proxy_header), local
        if not self._make_room(connection, credentials, key):
            return False
        # Counted while it is being reset, so that the bound holds.
        self._count += 1
        kept = False
        try:
            with trio.move_on_after(RESET_SECONDS, shield=True):
                kept = await self._reset(connection, credentials) and self._runs
        except (ConnectionLost, ServerError, RemoteProtocolError):
            pass
        finally:
            self._count -= 1
        if kept:
            self._add(connection, credentials, key)
        return kept

    def keep_at_once(self, connection: BackendConnection, credentials: Credentials, *, local: bool) -> bool:
        """The same of a plain session; false also where its server has to be asked first."""
        key = _host(credentials.proxy_header), local
        kept = self._is_allowed(connection, credentials) and self._make_room(connection, credentials, key)
        if kept:
            self._add(connection, credentials, key)
        return kept

    def _make_room(self, connection: BackendConnection, credentials: Credentials, key: _Key) -> bool:
        """Whether one can be kept; where there are too many, in place of one that its like cannot use."""
        _, local = key
        if not self._runs or connection.closed or not connection.tracker.done:
            return False
        if not isinstance(connection.packets.stream, NonblockingStream):
            return False
        if local and (not self._keeps_local or credentials.tls):
            return False
        spares = self._spare.get(key, deque())
        if self._count < MOST and not (local and len(spares) >= MOST_LOCAL):
            return True
        if not spares or spares[0].fits(credentials.response.capabilities, tls=credentials.tls):
            return False
        self._count -= 1
        spares.popleft().connection.close()
        return True

    def _add(self, connection: BackendConnection, credentials: Credentials, key: _Key) -> None:
        _, local = key
        until = time.monotonic() + (LOCAL_SECONDS if local else KEPT_SECONDS)
        self._spare[key].append(Spare(connection, credentials, until, key))
        self._count += 1

    def _is_allowed(self, connection: BackendConnection, credentials: Credentials) -> bool:
        return time.monotonic() < self._allowed.get((connection.term, credentials.response.user), 0.0)

    async def _reset(self, connection: BackendConnection, credentials: Credentials) -> bool:
        """Have the server forget the session; whether it lets the connection be kept."""
        if self._is_allowed(connection, credentials):
            await connection.run_all((_RESET,))
            return True
        [(init_connect, most, most_of_all)] = (await connection.run_all((_ASK, _RESET)))[0]
        allowed = not init_connect and most_of_all == b"0"
        if allowed and most == b"0":
            if len(self._allowed) >= MOST:
                self._allowed.clear()
            until = time.monotonic() + RULES_SECONDS
            self._allowed[connection.term, credentials.response.user] = until
        return allowed

    def take(self, credentials: Credentials, term: int) -> Spare | None:
        """A connection to the leader of this term on which the client can log in; None: there is none."""

        def suits(spare: Spare) -> bool:
            return spare.fits(credentials.response.capabilities, tls=credentials.tls)

        return self._take((_host(credentials.proxy_header), False), term, suits)

    def has_local(self, proxy_header: bytes) -> bool:
        """Whether `take_local` may find one."""
        return bool(self._spare.get((_host(proxy_header), True)))

    def take_local(self, proxy_header: bytes, view: View) -> Spare | None:
        """A connection to the server beside the node, for a client that has said nothing yet; None: none."""
        leads = view.is_leader and view.writable

        def suits(spare: Spare) -> bool:
            return spare.connection.leader is leads

        return self._take((_host(proxy_header), True), view.term, suits)

    def put_back(self, spare: Spare) -> None:
        """Who has taken it had no use for it."""
        self.taken -= 1
        if self._runs and not spare.connection.closed:
            self._count += 1
            self._spare[spare.key].appendleft(spare)
        else:
            spare.connection.close()

    def _take(self, key: _Key, term: int, suits: Callable[[Spare], bool]) -> Spare | None:
        found, gone = None, []
        # The newest, so that the others can go when fewer are needed.
        for spare in reversed(self._spare.get(key, ())):
            if spare.connection.term != term or not spare.connection.is_alive():
                gone.append(spare)
            elif suits(spare):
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
                await sleep_a_beat(STEP_SECONDS)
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
