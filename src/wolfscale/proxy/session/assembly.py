"""The parts that run one client's commands, and which of them knows which."""

import msgspec

from wolfscale.mysql.transport import PacketStream
from wolfscale.net.streams import NonblockingStream
from wolfscale.proxy.backend.pool import ConnectionPool
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.executor import Executor
from wolfscale.proxy.execution.prepared import PreparedStatements
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.execution.sequences import Sequences
from wolfscale.proxy.login.login import LoggedIn
from wolfscale.proxy.relay.fast_path import FastPath
from wolfscale.proxy.relay.relay import Relay
from wolfscale.proxy.relay.relayed_session import RelayedSession
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.session.admin.activity import Activity
from wolfscale.proxy.session.admin.kill import Killing
from wolfscale.proxy.session.admin.process_lists import ProcessLists
from wolfscale.proxy.session.admin.proxy_responses import ProxyResponses
from wolfscale.proxy.session.commands import Commands
from wolfscale.proxy.session.held_connections import HeldConnections
from wolfscale.proxy.session.idle import IdleSessions
from wolfscale.proxy.session.interruption import Interruption
from wolfscale.proxy.session.queries import QueryHandler
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal
from wolfscale.proxy.statistics import Statistics


class Worker(msgspec.Struct, frozen=True, kw_only=True):
    """What the sessions of one worker have in common.

    Attributes:
        limits: how long they wait.
        statistics: counters.
        acknowledged: what the proxy's sessions were told.
        classifier: knows texts.
        relay: carries what needs no task, if the client's stream lets it.
        idle_sessions: ends one whose client has asked for nothing for too long.
        held_connections: has them give their connections back when there are too many.
        pool: those that ended sessions have left.
        sequences: tells whether an idle session has used one.
    """

    limits: SessionLimits
    statistics: Statistics
    acknowledged: Acknowledged
    classifier: Classifier
    relay: Relay
    idle_sessions: IdleSessions
    held_connections: HeldConnections
    pool: ConnectionPool
    sequences: Sequences


class SessionParts(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of one session.

    Attributes:
        runner: runs a statement on a connection; has the connections, and what the session has set.
        prepared: the binary protocol's statements.
        fast_path: decides for the engine.
        relayed: the session's in the engine; None: its client's stream has none.
        commands: runs what the client asks for.
        process_lists: SHOW PROCESSLIST and its kin.
        interruption: KILL of this client.
        activity: what it does, for those who ask.
    """

    runner: Runner
    prepared: PreparedStatements
    fast_path: FastPath
    relayed: RelayedSession | None
    commands: Commands
    process_lists: ProcessLists
    interruption: Interruption
    activity: Activity


def assemble(
    client: PacketStream, session_id: int, logged_in: LoggedIn, backends: Backends, worker: Worker
) -> SessionParts:
    """Build the parts of a session that begins."""
    classifier, statistics, limits = worker.classifier, worker.statistics, worker.limits
    credentials = logged_in.credentials
    journal, facts = SettingsJournal(), RoutingFacts()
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
    runner = Runner(
        client=client,
        client_capabilities=credentials.client_capabilities,
        connections=connections,
        backends=backends,
        journal=journal,
        facts=facts,
        limits=limits,
        statistics=statistics,
        acknowledged=worker.acknowledged,
    )
    runner.settings.on_schema(logged_in.connection, logged_in.database)
    executor = Executor(runner)
    prepared = PreparedStatements(executor, runner)
    fast_path = FastPath(
        client_capabilities=credentials.client_capabilities,
        runner=runner,
        prepared=prepared,
        classifier=classifier,
        statistics=statistics,
    )
    relayed = (
        RelayedSession(worker.relay, client, fast_path)
        if isinstance(client.stream, NonblockingStream)
        else None
    )
    killing = Killing(runner=runner, backends=backends, session_id=session_id)
    process_lists = ProcessLists(runner, backends)
    proxy_responses = ProxyResponses(
        runner=runner, classifier=classifier, backends=backends, statistics=statistics
    )
    queries = QueryHandler(
        client,
        credentials.client_capabilities,
        session_id=session_id,
        executor=executor,
        runner=runner,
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
        runner=runner,
        executor=executor,
        prepared=prepared,
        queries=queries,
        killing=killing,
        backends=backends,
        statistics=statistics,
    )
    interruption = Interruption(connections, backends)
    activity = Activity(
        interruption=interruption, waits=connections.waits, fast_path=fast_path, prepared=prepared
    )
    return SessionParts(
        runner=runner,
        prepared=prepared,
        fast_path=fast_path,
        relayed=relayed,
        commands=commands,
        process_lists=process_lists,
        interruption=interruption,
        activity=activity,
    )
