"""A session caches the route of a read-only query outside a transaction for its next reads (no I/O).

Whatever may change the session ends the cached route: another statement, a response that tells something new,
and the session's task. So a read checks only what changes from outside, and what differs between reads. A
cached route decides nothing itself: it admits a read only if `route` would give the same route again.

A new condition in `route` that can change between two reads needs a check in `CachedRoute.admits`, and an
event in tests/proxy/relay/test_cached_route.py, which compares sessions with and without cached routes.
"""

from wolfscale.mysql.constants import Status
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.routing import FALLBACK, LOCAL, NO_WAIT, THIS_NODE_LEADS, wait_for_replica
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.state.hidden_state import MAX_UNEXAMINED

SESSION_FLAGS = int(
    Status.IN_TRANS | Status.AUTOCOMMIT | Status.NO_BACKSLASH_ESCAPES | Status.SESSION_STATE_CHANGED
)
"""These status flags of a response tell of its session, and not only of its statement."""
_AUTOCOMMIT, _NO_BACKSLASH_ESCAPES = int(Status.AUTOCOMMIT), int(Status.NO_BACKSLASH_ESCAPES)
_READ, _CLUSTER, _STRONG = Kind.READ, Level.CLUSTER, Level.STRONG


class CachedRoute:
    """A route is cached with its connection, for one view of the cluster.

    Attributes:
        route: the route that is kept.
        connection: the connection that it leads to.
        status: the `SESSION_FLAGS` of a response that tells nothing new.
    """

    __slots__ = (
        *("_consistency", "_limits", "_needs_lease", "_schema", "_unexamined", "_view", "_views"),
        *("connection", "route", "status"),
    )

    def __init__(self, context: SessionContext, connection: BackendConnection, level: Level) -> None:
        self.route, self.connection, self._schema = context.meter.route, connection, context.journal.schema
        self._views, limits = context.views, context.limits
        self.status = _AUTOCOMMIT | (0 if context.settings.mode.backslash_escapes else _NO_BACKSLASH_ESCAPES)
        self._view = self._views.current
        self._consistency, self._unexamined = context.consistency, context.journal.hidden.unexamined
        self._needs_lease = level is _CLUSTER
        self._limits = limits if limits.max_lag or limits.staleness.max_seconds else None

    def admits(self, read: Statement) -> bool:
        """Return whether a statement is a read-only query that can take this route now, without a wait."""
        views, connection = self._views, self.connection
        if read.kind is not _READ or not (read.relayable and read.one_result) or read.shows_counters:
            return False
        if views.current is not self._view or connection.closed:
            return False
        lease = None
        if self._needs_lease and (read.reads or read.reads is None):
            lease = views.lease
            if lease is None or not lease.holds(self._view.term):
                return False
        is_safe = not read.opens or views.names.are_replica_safe(read.opens, self._schema)
        if connection.leader:
            return is_safe is not False and len(self._unexamined) <= MAX_UNEXAMINED
        progress, limits = views.progress, self._limits
        applied = progress.applied_sequence
        if not is_safe or applied < progress.locked_until:
            return False
        if limits is not None and (limits.staleness.is_exceeded(applied) or limits.exceeds_max_lag(progress)):
            return False
        if lease is None:
            if not self._needs_lease:
                views.on_unchecked_read()
            return wait_for_replica(self._consistency, applied) is NO_WAIT
        return lease.tables.are_applied(read.reads, self._schema, applied, self._consistency.required)


def cached_route_for(
    read: Statement, context: SessionContext, connection: BackendConnection
) -> CachedRoute | None:
    """Return the route of a read that has just been routed without a wait, or None if it cannot be cached.

    Only the route to the session's own server is kept: the replica, or the primary on the leader's node.
    """
    facts, chosen = context.facts, context.meter.route
    if (
        (chosen.target is LOCAL or (chosen.target is FALLBACK and chosen.remark == THIS_NODE_LEADS))
        and facts.transaction.is_clean
        and read.relayable
        and read.one_result
        and not (context.user_variable_reads.is_active or context.consistency.has_unconfirmed_login)
        and not (connection.leader and context.journal.hidden.lost)
        and (level := context.consistency.now) is not _STRONG
    ):
        return CachedRoute(context, connection, level)
    return None
