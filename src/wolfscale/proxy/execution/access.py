"""A server that checks access reads its accounts and databases, so it must be as fresh as for a read.

MariaDB checks at a login, at USE and at SET ROLE, and the connection keeps the privileges that it finds then.
An outdated check would therefore outlast the replica's lag. Each is routed as the read `routing.ACCESS`.
"""

from dataclasses import dataclass, field, replace

import trio

from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.consistency import Level, SessionConsistency
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.execution.freshness import Freshness, Reader
from wolfscale.proxy.execution.waits import Waits
from wolfscale.proxy.routing import ACCESS, LOCAL, Route
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.sql.set_statement import Scope
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal

LOGIN_WAIT_SECONDS = 1.0
"""A login waits at most this long for a confirmation, and then at most as long for the local server."""

# No transaction, lock or default schema has a bearing on what a server knows of accounts.
_NO_FACTS, _NO_SETTINGS = RoutingFacts(), SettingsJournal()


def checks_access(statement: Statement) -> bool:
    """Return whether a statement is a USE or a SET ROLE."""
    return statement.schema or any(item.scope is Scope.ROLE for item in statement.assignments)


class Access(Freshness):
    """This class decides whether the local server may check access, or the leader must."""

    def __init__(self, reader: Reader, consistency: SessionConsistency, limits: SessionLimits) -> None:
        super().__init__(reader, _NO_FACTS, _NO_SETTINGS, consistency, limits)

    async def is_local(self) -> bool:
        """Wait as a read does, and return whether the local server may check access.

        Raises:
            Unconfirmed: no majority confirms what is committed.
        """
        return await self._follow(self._route(ACCESS))

    @classmethod
    async def is_login_local(cls, backends: Backends, limits: SessionLimits) -> bool:
        """Wait as a read does, but briefly, and return whether the local server should handle a login.

        An operator must get in to a cluster that confirms nothing, so this never fails.
        """
        views = backends.views
        if limits.replica_seconds > LOGIN_WAIT_SECONDS:
            limits = replace(limits, replica_seconds=LOGIN_WAIT_SECONDS)
        level = Level.CLUSTER if limits.consistency in (Level.STRONG, Level.LEADER) else limits.consistency
        access = cls(_Login(backends=backends), SessionConsistency(level, views=views), limits)
        chosen = await access._route_login()
        is_fresh = chosen is not None and await access._follow(chosen)
        return is_fresh or views.current.is_leader or not views.current.writable

    async def _route_login(self) -> Route | None:
        """Return a login's route once it needs no more confirmation; None if this node's log is behind."""
        views, consistency = self._backends.views, self._consistency
        if consistency.now is Level.CLUSTER and views.current.leader is not None:
            if views.current.confirms_reads and not (leased := self._route(ACCESS)).confirms:
                return leased
            with trio.move_on_after(LOGIN_WAIT_SECONDS):
                chosen = await self._confirmed(ACCESS)
                if views.current.confirms_reads:
                    return chosen
        # No level lets a client in with a password whose change is known here to be committed.
        consistency.choose(Level.SESSION)
        consistency.on_position(views.progress.known_sequence)
        return self._route(ACCESS)

    async def _follow(self, chosen: Route) -> bool:
        if chosen.target is LOCAL:
            return await self.before_replica(ACCESS, chosen)
        return not self._backends.views.current.writable


@dataclass(frozen=True, slots=True, kw_only=True)
class _Login:
    """A client that logs in has no connection yet, and no KILL can name it."""

    backends: Backends
    waits: Waits = field(default_factory=Waits)
    writer: None = None
