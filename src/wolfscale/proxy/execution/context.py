"""The parts of a session share its connections and what the proxy knows of it through one context."""

from functools import cached_property, partial

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.consistency import SessionConsistency
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.lock_demand import LockDemand
from wolfscale.proxy.cluster.statement_totals import StatementTable
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.errors import CutInTwo, OutcomeUnknown, ProxyError, ResponseLost
from wolfscale.proxy.execution.access import Access, LoginAccess
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.diagnostics import Diagnostics
from wolfscale.proxy.execution.exchange import Exchange
from wolfscale.proxy.execution.follower_waits import FollowerWaits
from wolfscale.proxy.execution.freshness import Freshness
from wolfscale.proxy.execution.hidden_locks import HiddenLocks
from wolfscale.proxy.execution.keepalive import Keepalive
from wolfscale.proxy.execution.name_checks import NameChecks
from wolfscale.proxy.execution.outcomes import Outcomes
from wolfscale.proxy.execution.state_checks import StateChecks
from wolfscale.proxy.execution.statement_meter import StatementMeter
from wolfscale.proxy.execution.table_checks import TableChecks
from wolfscale.proxy.execution.user_variable_reads import UserVariableReads
from wolfscale.proxy.execution.zone_checks import ZoneChecks
from wolfscale.proxy.routing import Route, route
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal
from wolfscale.proxy.state.tracking import SettingsTracker
from wolfscale.proxy.state.transaction.states import Lost
from wolfscale.proxy.statistics import Statistics


class SessionContext:
    """A context holds the owners of a session's state.

    Attributes:
        connections: the session's two backend connections.
        journal: the settings that the session has made.
        facts: the session state that routing depends on.
        settings: the tracker that updates the journal and the facts, and knows the session's dialect.
        zone_checks: the checker for writes outside the global time zone.
        diagnostics: the diagnostics of earlier statements, which the next statement may read.
        user_variable_reads: the reader of the session's user variables.
        state_checks: the checker for the state that stored programs may have set.
        outcomes: the object that applies the leader's responses to the session.
        exchange: the state of the current command, which the relay keeps too.
        lock_demand: the leader's demand for the locks of split transactions.
        meter: the meter that counts the statements by digest.
        consistency: the writes that the session's reads must see.
        limits: the session's timeouts, and the maximum staleness of its reads.
        statistics: the counters of the session's worker.
    """

    def __init__(
        self,
        *,
        client_capabilities: int,
        connections: Connections,
        journal: SettingsJournal,
        facts: RoutingFacts,
        limits: SessionLimits,
        statistics: Statistics,
        acknowledged: Acknowledged | None = None,
        statements: StatementTable | None = None,
        lock_demand: LockDemand | None = None,
    ) -> None:
        self.connections = connections
        self._backends = backends = connections.backends
        self.journal = journal
        self.facts = facts
        self.consistency = SessionConsistency(None, acknowledged, backends.views)
        self.limits = limits
        self.take_user_rules()
        self.statistics = statistics
        first = connections.writer or connections.reader
        assert first is not None
        self.lock_demand = lock_demand or LockDemand()
        self.meter = StatementMeter(statements or StatementTable(), connections, facts)
        self.settings = SettingsTracker(journal, facts, self.consistency, first)
        self.zone_checks = ZoneChecks(backends, self.settings)
        self.diagnostics = Diagnostics(first, connections, facts)
        self.user_variable_reads = UserVariableReads(connections, journal, self.settings, self.diagnostics)
        self.state_checks = StateChecks(
            connections, self.settings, self.diagnostics, self.user_variable_reads
        )
        self.settings.on_counts = self.diagnostics.note_counts
        self.exchange = Exchange(
            first,
            client_capabilities=client_capabilities,
            connections=connections,
            settings=self.settings,
            consistency=self.consistency,
            diagnostics=self.diagnostics,
            meter=self.meter,
            statistics=statistics,
            records=limits.transaction_replay,
        )
        self.outcomes = Outcomes(
            connections=connections,
            exchange=self.exchange,
            settings=self.settings,
            consistency=self.consistency,
            statistics=statistics,
            hidden_locks=HiddenLocks(connections, self.settings, self.lock_demand.write_locks),
        )
        connections.on_moved = partial(_on_moved, self.consistency, backends)

    # The following parts are created lazily, since a short session needs few of them.

    @cached_property
    def table_checks(self) -> TableChecks:
        """Return the checker for table DDL that replicas might execute differently."""
        return TableChecks(self.settings)

    @cached_property
    def freshness(self) -> Freshness:
        """Return the object that delays local reads until the replica has caught up."""
        return Freshness(self.connections, self.facts, self.journal, self.consistency, self.limits)

    @cached_property
    def name_checks(self) -> NameChecks:
        """Return the object that keeps reads of some views from the replica."""
        return NameChecks(self._backends, self.journal, self.exchange, self.limits.node_seconds)

    @cached_property
    def keepalive(self) -> Keepalive:
        """Return the sender of keepalives for the session's connections."""
        return Keepalive(self.connections)

    @cached_property
    def follower_waits(self) -> FollowerWaits:
        """Return the object that delays the session for flow control."""
        return FollowerWaits(self.connections, self.facts, self.consistency, self.keepalive)

    async def is_access_local(self) -> bool:
        """Wait as a read of this session does, and return whether the local server may check access."""
        return await Access(self.connections, self.consistency, self.limits).is_local()

    async def is_login_local(self, user: str | None = None) -> bool:
        """Wait as a new client's login does, and return whether the local server should check access.

        Args:
            user: the user who logs in, if that is not the session's.

        Raises:
            UnconfirmedLogin: the user needs a leader's confirmation, and there is none.
        """
        access = LoginAccess(self._backends, self.limits)
        is_local = await access.is_local()
        await access.admit(self.connections.user_name if user is None else user)
        return is_local

    def take_user_rules(self) -> None:
        """Look up how the reads of the session's user are routed by default; no transaction may be open."""
        limits, user = self.limits, self.connections.user_name
        self.consistency.set_default(limits.level_of(user))
        self.consistency.may_fall_back = user not in limits.users_without_fallback

    def begin_anew(self, *, was_reset: bool) -> None:
        """Clear the session's state, except for its login and the settings that survive a reset."""
        self.user_variable_reads.clear()
        self.table_checks.clear()
        self.zone_checks = ZoneChecks(self._backends, self.settings)
        self.consistency.choose(None)
        self.take_user_rules()
        self.journal.clear(was_reset=was_reset)
        self.facts.begin_anew()
        self.facts.node = self.connections.credentials.node

    async def on_error(self, error: ProxyError | ServerError) -> None:
        """Bring the transaction into the state that the client expects after this error."""
        self.exchange.abandon()
        self.diagnostics.substituted = None
        if isinstance(error, OutcomeUnknown | ResponseLost | CutInTwo):
            self.journal.hidden.insert_id = None
        digest = self.meter.digest and self.meter.digest.shown(self.facts.character_set_client)
        await self.exchange.lost_servers.on_error(error, digest)
        is_lost = isinstance(self.facts.transaction.state, Lost)
        # Drivers send no ROLLBACK after a deadlock, and the BEGIN of their retry would commit.
        if error.errno == Errno.LOCK_DEADLOCK or (is_lost and isinstance(error, OutcomeUnknown)):
            await self.connections.roll_back()
        await self.connections.end_local_part()

    @property
    def last(self) -> BackendConnection:
        """Return the connection that ran the last statement."""
        return self.exchange.connection

    @property
    def views(self) -> Views:
        """Return the views of the cluster and of the server that runs the session's reads."""
        return self._backends.views

    def route(self, statement: Statement) -> Route:
        """Decide where a statement of this session runs now."""
        self.meter.route = route(
            statement, self.facts, self.consistency, self.views, self.limits, self.journal.schema
        )
        return self.meter.route


def _on_moved(consistency: SessionConsistency, backends: Backends) -> None:
    """Handle a move of reads to another server, which must have applied all that the previous one showed."""
    # As a method of the context this would form a reference cycle, which only the garbage collector frees.
    consistency.on_leader_read(backends.views.progress.committed_sequence)
