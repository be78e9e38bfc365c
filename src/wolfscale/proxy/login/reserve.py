"""A proxy that has all the clients it may have still lets a few administrators in, as MariaDB does.

Only the login shows who a client is. So further clients log in, few at a time and with a short timeout, and
take no place meanwhile. A client that does not respond holds up only the logins of its own address.
"""

from collections.abc import Callable

from wolfscale.mysql.error_numbers import Errno
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.accounts import Account, matched
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.login.admission import Admission
from wolfscale.proxy.login.authentication import find_accounts

RESERVED_SESSIONS = 3
"""This many administrators may be connected beyond the limit on clients."""
LOGIN_SECONDS = 5.0
"""A client beyond the limit has this long to log in."""
MAX_CANDIDATES = 64
"""A worker keeps this many clients beyond the limit that are not logged in, and turns away the next."""
MAX_LOGINS = 8
"""A worker runs this many of their logins at a time, each on a connection to MariaDB."""


class TooManyConnections(ProxyError):
    """The proxy has no place for a client, or for one more login from its address."""

    def __init__(self) -> None:
        super().__init__(Errno.CON_COUNT_ERROR, "08004", "Too many connections", fatal=True)


class Reserve:
    """The reserve holds the clients of one worker that have connected beyond the limit and not logged in.

    Attributes:
        admission: the login slots of these clients, for which no other clients compete.
        candidates: the session ids of these clients.
    """

    def __init__(self) -> None:
        self.admission = Admission(max_sessions=MAX_CANDIDATES, max_logins=MAX_LOGINS)
        self.candidates: set[int] = set()

    def arrive(self, address: str) -> bool:
        """Count a newly accepted connection as `Admission.arrive` does, unless there are too many."""
        return len(self.candidates) < MAX_CANDIDATES and self.admission.arrive(address)


async def reserved_for(backends: Backends, connection: BackendConnection, user: str) -> int:
    """Return how many places beyond the limit are open to the account that a connection has logged in to."""
    is_open = await has_account(backends, connection, user, lambda account: account.administers_connections)
    return RESERVED_SESSIONS * is_open


async def has_account(
    backends: Backends, connection: BackendConnection, user: str, is_wanted: Callable[[Account], bool]
) -> bool:
    """Return whether a condition holds for the account that a connection has logged in to.

    Raises:
        BackendUnavailable: the accounts cannot be read now.
        ServerError, ConnectionLost: the server has not named the account.
    """
    accounts = await find_accounts(backends, user, on_leader=connection.leader)
    if not any(is_wanted(account) for account in accounts):
        return False
    current = (await connection.value("CURRENT_USER()") or b"").decode()
    return any(is_wanted(account) for account in matched(accounts, current))
