"""A session's `FastPath` over servers that are not there: what they send is fed by hand."""

import dataclasses
import socket
from types import SimpleNamespace

import msgspec
import pytest
import trio

from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.constants import Command
from wolfscale.mysql.framing import packet
from wolfscale.mysql.handshake import HandshakeResponse
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.backend.pool import ConnectionPool
from wolfscale.proxy.cluster.consistency import Level, SessionConsistency
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.replica_safe_names import ReplicaSafety
from wolfscale.proxy.cluster.stored_programs import StoredPrograms
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.executor import Executor
from wolfscale.proxy.execution.prepared import PreparedStatements
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.failover.recovery import StatementRecovery
from wolfscale.proxy.failover.transaction_replay import TransactionReplay
from wolfscale.proxy.relay.fast_path import FastPath
from wolfscale.proxy.relay.response_path import Verdict
from wolfscale.proxy.routing import Route, route
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.split.split_transactions import SplitTransactions
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal
from wolfscale.proxy.statistics import Statistics

READ = b"SELECT v FROM t WHERE id = 1"
WRITE = b"UPDATE t SET v = 'x' WHERE id = 1"


@dataclasses.dataclass
class Following:
    """A session on a follower with both connections open, and its fast path."""

    fast_path: FastPath
    runner: Runner
    context: SessionContext
    classifier: Classifier
    statistics: Statistics
    views: Views
    reader: BackendConnection
    writer: BackendConnection

    def know(self, *texts: bytes) -> None:
        """Have texts classified, as the session's task does when they come for the first time."""
        for text in texts:
            names = list(self.classifier.classify(text, self.context.settings.mode).opens)
            self.views.names.note(
                names, self.context.journal.schema, ReplicaSafety(rebound=0, plain=[True] * len(names))
            )

    def change(self, **fields: object) -> None:
        """Another view."""
        self.views.update(msgspec.structs.replace(self.views.current, **fields))

    def query(self, text: bytes) -> Verdict:
        """A COM_QUERY comes, after the test may have changed the session as its task would."""
        self.fast_path.take_over()
        return self.fast_path.request(packet(bytes((Command.QUERY,)) + text, 0))

    def begin(self, connection: BackendConnection, statement: Statement, command: int) -> None:
        """Have a command of any kind under way, as if it had been let through."""
        self.fast_path.begin(command, statement, connection, b"")

    async def run(self, *_: object) -> None:
        """Nothing here is waited for."""
        raise AssertionError


def following(
    capabilities: int, client_capabilities: int | None = None, *, max_lag: int = 0, **view: object
) -> Following:
    """A session as it is between two commands.

    Args:
        capabilities: those of its connections to servers.
        client_capabilities: those of the client; the same where it tracks sessions.
        max_lag: transactions that its replica may be behind; 0: any number.
        view: what differs from the usual.
    """
    client = capabilities if client_capabilities is None else client_capabilities
    views = Views()
    views.update(msgspec.structs.replace(View(term=1, writable=True, database_ready=True), **view))
    statistics, classifier = Statistics(), Classifier()
    journal, facts = SettingsJournal(), RoutingFacts()
    limits = SessionLimits(max_lag=max_lag, consistency=Level.NODE)
    reader, writer = _connection(capabilities, leader=False), _connection(capabilities, leader=True)
    backends = _Backends(views)
    credentials = Credentials(
        response=HandshakeResponse(capabilities=client, user=b"app"),
        sha1_password=None,
        proxy_header=b"",
        client_capabilities=client,
    )
    connections = Connections(
        reader,
        backends=backends,  # type: ignore[arg-type]
        credentials=credentials,
        journal=journal,
        facts=facts,
        limits=limits,
        statistics=statistics,
        pool=ConnectionPool(),
    )
    connections.writer = writer
    context = SessionContext(
        client_capabilities=client,
        connections=connections,
        journal=journal,
        facts=facts,
        limits=limits,
        statistics=statistics,
    )
    runner = Runner(context, PacketStream(_Nothing()), client, StatementRecovery)
    splits = SplitTransactions(runner)
    fast_path = FastPath(
        client_capabilities=client,
        runner=runner,
        prepared=PreparedStatements(Executor(runner, splits, TransactionReplay(context)), context),
        splits=splits,
        classifier=classifier,
        statistics=statistics,
    )
    return Following(fast_path, runner, context, classifier, statistics, views, reader, writer)


def _connection(capabilities: int, *, leader: bool) -> BackendConnection:
    stream = NonblockingStream(socket.socket())
    stream.socket.close()
    connection = BackendConnection(
        PacketStream(stream),
        capabilities=capabilities,
        status=2,
        connection_id=7,
        term=1,
        leader=leader,
        server_version="10.11.2-MariaDB",
    )
    connection.tag = b" # wolfscale 0123456789abcdef"  # Sessions that are compared need the same.
    return connection


@dataclasses.dataclass
class _Backends:
    views: Views
    node = SimpleNamespace(programs=StoredPrograms(ask=None))

    def reselect_reader(self) -> bool:
        return False


class _Nothing(trio.abc.Stream):
    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        pytest.fail(f"{bytes(data)!r} was sent by the session's task")

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        raise AssertionError

    async def wait_send_all_might_not_block(self) -> None:
        raise AssertionError

    async def aclose(self) -> None:
        pass


def route_on_follower(statement: Statement, facts: RoutingFacts) -> Route:
    """Route a statement on a follower that is up to date."""
    views = Views(View(term=1, writable=True, database_ready=True))
    return route(statement, facts, SessionConsistency(Level.NODE), views, SessionLimits())


READ_ONLY_QUERY = Statement(kind=Kind.READ, reason="")
PLAIN_WRITE = Statement(kind=Kind.WRITE, reason="", may_write=True)
ANYTHING = Statement(kind=Kind.OTHER, reason="", may_write=True, one_result=False)
