"""A server that checks access reads its accounts and databases, so it must be as fresh as for a read.

MariaDB checks at a login, at USE and at SET ROLE, and the connection keeps the privileges that it finds then.
An outdated check would therefore outlast the replica's lag. Each is routed as the read `routing.ACCESS`.
"""

import contextlib
from dataclasses import dataclass, field, replace

import trio

from wolfscale.mysql.error_numbers import Errno
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.consistency import ALLOW_OLD_ROWS, Level, SessionConsistency
from wolfscale.proxy.cluster.limits import MIN_NODE_SECONDS, SessionLimits
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.freshness import RETRY_SECONDS, Freshness, Reader, Unconfirmed
from wolfscale.proxy.execution.waits import Waits
from wolfscale.proxy.login.reserve import has_account
from wolfscale.proxy.routing import ACCESS, LOCAL, NO_WAIT
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.sql.set_statement import Scope
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal

LOGIN_WAIT_SECONDS = 1.0
"""A login waits at most this long for the local server while the leader could handle it."""

# No transaction, lock or default schema has a bearing on what a server knows of accounts.
_NO_FACTS, _NO_SETTINGS = RoutingFacts(), SettingsJournal()


def checks_access(statement: Statement) -> bool:
    """Return whether a statement is a USE or a SET ROLE."""
    return statement.schema or any(item.scope is Scope.ROLE for item in statement.assignments)


class UnconfirmedLogin(ProxyError):
    """No leader has confirmed the accounts by which a client would log in (1290, HY000)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.OPTION_PREVENTS_STATEMENT,
            "HY000",
            "No leader with a majority of the cluster has confirmed that this node's accounts are current, "
            "so only an administrator can log in. Connect to another node, or see `wolfscale status` and "
            'try again. To let a user read rows that may be old, choose "node" in [proxy] user_consistency',
        )


class Access(Freshness):
    """This class decides whether the local server may check access, or the leader must."""

    def __init__(self, reader: Reader, consistency: SessionConsistency, limits: SessionLimits) -> None:
        super().__init__(reader, _NO_FACTS, _NO_SETTINGS, consistency, limits)

    async def is_local(self) -> bool:
        """Wait as a read does, and return whether the local server may check access.

        Raises:
            Unconfirmed: no majority confirms what is committed.
        """
        if (chosen := self._route(ACCESS)).target is LOCAL:
            return await self.before_replica(ACCESS, chosen)
        return self._consistency.now in ALLOW_OLD_ROWS and not self._backends.views.current.writable

    async def is_confirmed_local(self, until: float) -> bool | None:
        """Wait until a server is known to have the current accounts, and return whether it is the local.

        Returns:
            None if no leader has confirmed that by the deadline, which is on trio's clock.
        """
        leased = self._route(ACCESS)
        is_ready = leased.wait is NO_WAIT and (
            leased.target is LOCAL or self._backends.views.current.is_leader
        )
        if is_ready and not leased.confirms:
            return True
        with trio.move_on_at(until), contextlib.suppress(Unconfirmed):
            while True:
                chosen = await self._confirmed(ACCESS)
                if chosen is not None and await self.before_replica(ACCESS, chosen):
                    return True
                if (view := self._backends.views.current).writable:
                    return view.is_leader
                await trio.sleep(RETRY_SECONDS)
        return None


class LoginAccess:
    """This class chooses the server for one login, and decides who gets in if no leader confirms that.

    A node that is cut off cannot tell a dropped account from any other. So only the operator can let a user
    in there, by a level in the configuration, and no client by its own choice.

    Attributes:
        is_unconfirmed: the login needed a leader's confirmation, and has none.
    """

    __slots__ = ("_backends", "_limits", "_until", "is_unconfirmed")

    def __init__(self, backends: Backends, limits: SessionLimits) -> None:
        self._backends = backends
        self._limits = limits
        # An administrator's login must still have time to end.
        self._until = trio.current_time() + limits.login_seconds / 2
        self.is_unconfirmed = False

    async def is_local(self) -> bool:
        """Wait as a read does, and return whether the local server should handle the login."""
        views, limits = self._backends.views, self._limits
        if limits.replica_seconds > LOGIN_WAIT_SECONDS:
            limits = replace(limits, replica_seconds=LOGIN_WAIT_SECONDS)
        consistency = SessionConsistency(Level.CLUSTER, views=views)
        access = Access(_Login(backends=self._backends), consistency, limits)
        if limits.consistency not in ALLOW_OLD_ROWS:
            # A login that has spent its time waiting for a server still gets to ask the leader.
            until = max(self._until, trio.current_time() + MIN_NODE_SECONDS)
            is_local = await access.is_confirmed_local(until)
            self.is_unconfirmed = is_local is None
            if is_local is not None:
                return is_local
        # No level lets a client in with a password whose change is known here to be committed.
        consistency.choose(Level.SESSION)
        consistency.on_position(views.progress.known_sequence)
        return await access.is_local() or views.current.is_leader or not views.current.writable

    async def admit(self, user: str, connection: BackendConnection | None = None) -> None:
        """Decide whether a user gets in without a confirmation.

        Args:
            user: the user name.
            connection: the connection on which it has logged in; without one, no administrator is recognized.

        Raises:
            UnconfirmedLogin: the user does not get in.
        """
        if not self.is_unconfirmed or self._limits.level_of(user) in ALLOW_OLD_ROWS:
            self.is_unconfirmed = False
        elif connection is None:
            raise UnconfirmedLogin
        elif not await has_account(self._backends, connection, user, lambda each: each.is_administrator):
            await connection.quit()  # MariaDB would log an aborted connection
            raise UnconfirmedLogin


@dataclass(frozen=True, slots=True, kw_only=True)
class _Login:
    """A client that logs in has no connection yet, and no KILL can name it."""

    backends: Backends
    waits: Waits = field(default_factory=Waits)
    writer: None = None
