"""This module creates and connects the objects that run one client's commands."""

import msgspec

from wolfscale.host.net.hangups import Hangups
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.pool import ConnectionPool
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.lock_demand import LockDemand
from wolfscale.proxy.cluster.statement_totals import StatementTable
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.executor import Executor
from wolfscale.proxy.execution.prepared import PreparedStatements
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.failover.recovery import StatementRecovery
from wolfscale.proxy.failover.transaction_replay import TransactionReplay
from wolfscale.proxy.login.login import LoggedIn
from wolfscale.proxy.relay.fast_path import FastPath
from wolfscale.proxy.relay.relay import Relay
from wolfscale.proxy.relay.relayed_session import RelayedSession
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.session.admin.activity import Activity
from wolfscale.proxy.session.admin.kill import Killing
from wolfscale.proxy.session.admin.process_lists import ProcessLists
from wolfscale.proxy.session.admin.proxy_responses import ProxyResponses
from wolfscale.proxy.session.batches import Batches
from wolfscale.proxy.session.commands import Commands
from wolfscale.proxy.session.held_connections import HeldConnections
from wolfscale.proxy.session.idle import IdleSessions
from wolfscale.proxy.session.interruption import Interruption
from wolfscale.proxy.session.queries import QueryHandler
from wolfscale.proxy.split.split_transactions import SplitTransactions
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal
from wolfscale.proxy.statistics import Statistics


class Worker(msgspec.Struct, frozen=True, kw_only=True):
    """The sessions of one worker share these objects.

    Attributes:
        limits: the timeouts and staleness limits.
        statistics: the worker's counters.
        statements: the worker's statistics by digest.
        acknowledged: the newest writes that the proxy has acknowledged to clients.
        classifier: the statement classifier with its cache.
        relay: the relay, which forwards commands without a task if the client's stream allows that.
        hangups: the watcher for clients that leave.
        lock_demand: the leader's demand for the locks of split transactions.
        idle_sessions: the timer that ends sessions that were idle for too long.
        held_connections: the limit on the backend connections that idle sessions hold.
        pool: the connections that ended sessions have left.
    """

    limits: SessionLimits
    statistics: Statistics
    statements: StatementTable
    acknowledged: Acknowledged
    classifier: Classifier
    relay: Relay
    hangups: Hangups
    lock_demand: LockDemand
    idle_sessions: IdleSessions
    held_connections: HeldConnections
    pool: ConnectionPool


class SessionParts(msgspec.Struct, frozen=True, kw_only=True):
    """A session consists of these parts.

    Attributes:
        context: the session's connections and state.
        replay: the object that restores the open transaction on a new leader.
        prepared: the prepared statements of the binary protocol.
        fast_path: the object that makes the relay's decisions.
        batches: the sender of DML that goes to the leader together.
        relayed: the session's state in the relay; None if the relay cannot use the client's stream.
        commands: the dispatcher for the client's commands.
        process_lists: the handler for SHOW PROCESSLIST and related statements.
        interruption: the handler for a KILL of this session.
        activity: the session's current command, for process lists.
    """

    context: SessionContext
    replay: TransactionReplay
    prepared: PreparedStatements
    fast_path: FastPath
    batches: Batches
    relayed: RelayedSession | None
    commands: Commands
    process_lists: ProcessLists
    interruption: Interruption
    activity: Activity


def assemble(
    client: PacketStream, session_id: int, logged_in: LoggedIn, backends: Backends, worker: Worker
) -> SessionParts:
    """Build the parts of a new session."""
    classifier, statistics, limits = worker.classifier, worker.statistics, worker.limits
    credentials = logged_in.credentials
    journal, facts = SettingsJournal(), RoutingFacts(node=credentials.node)
    facts.log_in = credentials.leader_only
    connections = Connections(
        logged_in.connection,
        backends=backends,
        credentials=credentials,
        journal=journal,
        facts=facts,
        limits=limits,
        statistics=statistics,
        pool=worker.pool,
    )
    context = SessionContext(
        client_capabilities=credentials.client_capabilities,
        connections=connections,
        journal=journal,
        facts=facts,
        limits=limits,
        statistics=statistics,
        acknowledged=worker.acknowledged,
        statements=worker.statements,
        lock_demand=worker.lock_demand,
    )
    context.consistency.has_unconfirmed_login = logged_in.is_unconfirmed
    context.settings.on_schema(logged_in.connection, logged_in.database)
    runner = Runner(context, client, credentials.client_capabilities, StatementRecovery)
    splits = SplitTransactions(runner)
    replay = TransactionReplay(context)
    executor = Executor(runner, splits, replay)
    prepared = PreparedStatements(executor, context)
    fast_path = FastPath(
        client_capabilities=credentials.client_capabilities,
        runner=runner,
        prepared=prepared,
        splits=splits,
        classifier=classifier,
        statistics=statistics,
    )
    relayed = (
        RelayedSession(worker.relay, client, fast_path)
        if isinstance(client.stream, NonblockingStream)
        else None
    )
    killing = Killing(context=context, backends=backends, session_id=session_id)
    process_lists = ProcessLists(runner, backends)
    proxy_responses = ProxyResponses(
        context=context,
        process_lists=process_lists,
        classifier=classifier,
        backends=backends,
        statistics=statistics,
    )
    batches = Batches(client, runner, replay, fast_path)
    queries = QueryHandler(
        client,
        credentials.client_capabilities,
        session_id=session_id,
        executor=executor,
        batches=batches,
        context=context,
        prepared=prepared,
        proxy_responses=proxy_responses,
        killing=killing,
        process_lists=process_lists,
        classifier=classifier,
        backends=backends,
        statistics=statistics,
    )
    commands = Commands(
        client,
        credentials.client_capabilities,
        context=context,
        executor=executor,
        prepared=prepared,
        queries=queries,
        replay=replay,
        killing=killing,
        backends=backends,
        statistics=statistics,
    )
    interruption = Interruption(connections, backends, relayed)
    activity = Activity(
        interruption=interruption,
        waits=connections.waits,
        fast_path=fast_path,
        relayed=relayed,
        prepared=prepared,
    )
    return SessionParts(
        context=context,
        replay=replay,
        prepared=prepared,
        fast_path=fast_path,
        batches=batches,
        relayed=relayed,
        commands=commands,
        process_lists=process_lists,
        interruption=interruption,
        activity=activity,
    )
