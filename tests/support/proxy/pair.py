"""A primary and a replica fed by MariaDB's own replication, behind a listener: stands in for a cluster."""

import atexit
import contextlib
import dataclasses
import functools
import socket
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import msgspec
import pymysql
import pytest
import trio

from tests.support.mariadb import SCHEMAS_AND_ACCOUNTS, ScratchMariaDB
from tests.support.waiting import until
from wolfscale.cluster.proxy_calls.name_lookup import NameLookup
from wolfscale.cluster.proxy_calls.state_lookup import state_uses
from wolfscale.common.reports.deadly_statements import DeadlyStatement, Ending
from wolfscale.common.reports.statements import StatementReport
from wolfscale.errors import WolfScaleError
from wolfscale.host.net.reactor import EventLoop
from wolfscale.host.net.shared_link import SharedLink
from wolfscale.host.net.streams import NonblockingStream, open_unix_stream
from wolfscale.mysql.binlog.events import thread_of_group
from wolfscale.mysql.binlog.files import MAGIC, scan_file
from wolfscale.mysql.binlog.header import EventType, parse_header
from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import literal
from wolfscale.mysql.mariadb_versions import Version, parse_version
from wolfscale.mysql.results import parse_ok
from wolfscale.mysql.writes import Write
from wolfscale.proxy.backend.lost_sessions import ConnectionFile, LinkSessions
from wolfscale.proxy.backend.session_relay import log_in_and_relay
from wolfscale.proxy.cluster.accounts import Account, parse_accounts
from wolfscale.proxy.cluster.confirmed_socket import ConfirmedChannel
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.cluster.kill_calls import KillCall, Killed
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.node_calls import NodeCalls, ZoneVerdict
from wolfscale.proxy.cluster.processes import NodeProcesses, Processes, merged
from wolfscale.proxy.cluster.read_lease import Confirmation
from wolfscale.proxy.cluster.settings import ProxySettings
from wolfscale.proxy.cluster.statement_rows import statement_rows
from wolfscale.proxy.cluster.statement_totals import WorkerStatements
from wolfscale.proxy.cluster.stored_programs import StoredPrograms
from wolfscale.proxy.cluster.table_changes import TableChanges
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.cluster.zone_verdicts import ZoneVerdicts
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.listener import Listener
from wolfscale.proxy.login.client_tls import ClientTls
from wolfscale.replication.log.recent_changes import Rebindings
from wolfscale.replication.mariadb.client_sessions import ClientSessions

PASSWORD = "secret"
FIRST_ID = 117_000_000_000_000_000
"""Ids of these servers come after it, in order."""
_PRIMARY = (
    "--log-bin=bin",
    "--server-id=1",
    "--gtid-strict-mode=1",
    "--binlog-format=row",
    "--innodb-flush-log-at-trx-commit=2",
    "--log-bin-trust-function-creators=1",
    "--local-infile=1",
    "--plugin-load-add=metadata_lock_info",
    "--plugin-load-add=ha_federatedx",
)
_REPLICA = (
    "--server-id=2",
    "--read-only=1",
    "--gtid-strict-mode=1",
    "--innodb-flush-log-at-trx-commit=2",
    "--plugin-load-add=ha_federatedx",
)


class Pair:
    """Two servers; `replica` follows `primary`."""

    def __init__(self) -> None:
        self.primary = ScratchMariaDB(arguments=_PRIMARY, tcp=True)
        self.replica = ScratchMariaDB(arguments=_REPLICA)

    def start(self) -> None:
        self.primary.start()
        self.replica.start()
        self.primary.execute(
            f"CREATE USER repl@'%' IDENTIFIED BY '{PASSWORD}'",
            "GRANT REPLICATION SLAVE ON *.* TO repl@'%'",
            f"CREATE USER app@'%' IDENTIFIED BY '{PASSWORD}'",
            "GRANT ALL ON *.* TO app@'%' WITH GRANT OPTION",
            "CREATE USER nopassword@'%'",
            "CREATE USER socketeer@'%' IDENTIFIED VIA unix_socket AS 'root'",
            "INSTALL SONAME 'auth_ed25519'",
            f"CREATE USER modern@'%' IDENTIFIED VIA ed25519 USING PASSWORD('{PASSWORD}')",
            "CREATE DATABASE demo",
        )
        self.replica.execute("INSTALL SONAME 'auth_ed25519'")
        self.replica.execute(
            f"CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT={self.primary.port}, MASTER_USER='repl', "
            f"MASTER_PASSWORD='{PASSWORD}', MASTER_USE_GTID=slave_pos, MASTER_SSL=0, MASTER_CONNECT_RETRY=1",
            "START SLAVE",
        )
        self._first_made = self._made()
        self.fill()

    def check_not_crashed(self) -> None:
        """Fail with the error log of a server that has died, which the proxy takes for a lost connection."""
        for server in (self.primary, self.replica):
            if server.process is not None and server.process.poll() is not None:
                pytest.fail(f"mariadbd has crashed:\n{server.log_tail(70)}", pytrace=False)

    def _made(self) -> set[str]:
        return {what for sql in SCHEMAS_AND_ACCOUNTS for (what,) in self.primary.execute(sql)}

    def fill(self) -> None:
        """Make schemas and accounts what they were at first: modules come in another order in each run."""
        self.primary.execute(
            "SET foreign_key_checks = 0, lock_wait_timeout = 60",
            *(f"DROP {what}" for what in self._made() - self._first_made),
            "DROP DATABASE demo",
            "CREATE DATABASE demo",
            "CREATE TABLE demo.t (id INT PRIMARY KEY AUTO_INCREMENT, v VARCHAR(100))",
            "INSERT INTO demo.t (v) VALUES ('one'), ('two'), ('three')",
        )
        self.catch_up()

    @functools.cached_property
    def version(self) -> Version:
        found = parse_version(self.primary.execute("SELECT VERSION()")[0][0])
        assert found is not None
        return found

    def need(self, version: Version, what: str) -> None:
        """Skip the test where the servers are older than what it is about."""
        if self.version < version:
            pytest.skip(f"MariaDB has {what} from {'.'.join(map(str, version))} on")

    def catch_up(self) -> None:
        position = self.primary.execute("SELECT @@gtid_binlog_pos")[0][0]
        assert self.replica.execute(f"SELECT MASTER_GTID_WAIT('{position}', 60)") == ((0,),)

    def change(self, *statements: str) -> None:
        """Run statements on the primary, and wait until the replica has them."""
        self.primary.execute(*statements)
        self.catch_up()

    def create_account(self, user: str, options: str = "") -> None:
        """Make one anew that may do anything in `demo`."""
        create = f"CREATE OR REPLACE USER {user}@'%' IDENTIFIED BY '{PASSWORD}' {options}"
        self.change(create, f"GRANT ALL ON demo.* TO {user}@'%'")

    def stop(self) -> None:
        self.primary.remove()
        self.replica.remove()


@functools.cache
def _started() -> Pair:
    pair = Pair()
    atexit.register(pair.stop)
    pair.start()
    return pair


@pytest.fixture(scope="module")
def servers() -> Pair:
    """One pair serves all modules, and each finds it as it was at first."""
    pair = _started()
    pair.check_not_crashed()
    pair.fill()
    return pair


LIMITS = SessionLimits(leader_seconds=20, replica_seconds=20, fence_seconds=0.2, outcome_seconds=0.2)
NO_REPLAY = dataclasses.replace(LIMITS, transaction_replay=False)


async def _without_log(name: str, **_arguments: object) -> None:
    raise ControlLost(f"a pair has no log for {name}")


async def _all_zones_are_global(*, term: int, writes: Sequence[Write]) -> ZoneVerdict:
    return ZoneVerdict(global_zones=[write.zone for write in writes])


class Cluster:
    """`Backends` and `NodeLink` over a `Pair`: the node beside the replica, or beside the primary."""

    def __init__(
        self,
        pair: Pair,
        *,
        leads: bool,
        limits: SessionLimits | None = None,
        tls: ClientTls | None = None,
        server_connections: int = 0,
        reuse_connections: bool = True,
    ) -> None:
        self.pair = pair
        self.leads = leads
        self.local = pair.primary if leads else pair.replica
        self.views = Views(
            View(
                node="n",
                number=3,
                term=1,
                leader="n" if leads else "m",
                writable=True,
                is_leader=leads,
                database_ready=True,
                node_account="wolfscale",
                time_zone="SYSTEM",
            )
        )
        settings = ProxySettings(
            server_connections=server_connections,
            reuse_connections=reuse_connections,
            require_tls=tls is not None and tls.required,
        )
        limits = limits or LIMITS
        # A pair has no read lease, without which the relay serves no read at `cluster`.
        limits = dataclasses.replace(limits, consistency=limits.consistency or Level.NODE)
        self.listener = Listener(self, settings, limits=limits, tls=tls)
        self.tables = TableChanges(NodeCalls(_without_log))
        self.zones = ZoneVerdicts(_all_zones_are_global)
        self.programs = StoredPrograms(self.state_uses)
        self.rebindings = Rebindings()
        """No log fills this index, so a name that a proxy has found replica-safe stays so."""
        self.plain_names = NameLookup(self._query_local, self.rebindings, self.views).plain_names
        self.ddl_markers: list[tuple[str, int]] = []
        self.address = ("127.0.0.1", 0)
        self.ids_given = 0
        self.no_ids = ""
        """Why there are no ids, if there are none."""
        self.spread: list[tuple[int, list[str], list[str], str]] = []
        """Global variables as the node was told to spread them."""
        self.no_settings = ""
        """Why none can be spread, if so."""
        self.interrupted: list[tuple[int, bool, bool]] = []
        """Connections as the node was told to interrupt them: whether the leader's, whether for good."""
        self._in_program: set[int] = set()
        self.endings: dict[int, Ending] = {}
        """Why connections have ended. Of others the node cannot tell, so a KILL can stand for any loss."""
        self.committing = False
        """What runs commits and must not be interrupted."""
        self.confirmed: int | None = None
        """What a majority confirms as committed; None: what the view has."""
        self.positions_asked = 0
        self.log_tells = False
        """Whether a node knows what became of a statement whose response was lost."""
        self.forgets = False
        """The next leader has not got what the primary wrote."""
        self.silent: list[str] = []
        """Nodes that do not tell their sessions."""
        self.deadly: list[DeadlyStatement] = []
        self.hold_commits = False
        self.hold_applied = False
        self.leader_streams: list[NonblockingStream] = []
        """The proxy's ends of its connections to the leader."""
        self.leaders_lease = LeadersLease()
        self.link: SharedLink | None = None
        """To the leader's node."""
        self.opens_barrier = True
        """A new leader asks for the replays, and opens its barrier after them; otherwise the test does."""
        self.confirms_replays = True
        """The leader's barrier is as the view shows it; otherwise it has opened, and the view is late."""
        self._writable_terms = [0, 1]

    def change(self, **fields: Any) -> None:
        """Change the view. Each leader that takes writes begins with a closed barrier."""
        view = msgspec.structs.replace(self.views.current, **fields)
        if view.writable and view.term != self._writable_terms[-1]:
            self._writable_terms.append(view.term)
            fields = {"replaying": True} | fields
        elif view.term != self.views.current.term:
            fields = {"replaying": False} | fields
        self.views.update(msgspec.structs.replace(view, **fields))

    async def open_barriers(self) -> None:
        """Open each barrier as a leader does, but without its timeout."""
        views = self.views
        while True:
            await views.changes.wait_until(lambda: views.current.replaying and self.opens_barrier)
            with views.while_term_lasts():
                await self.listener.respond("replay", {"term": (term := views.current.term)})
                if views.current.term == term:
                    self.change(replaying=False)

    async def confirm_replay(self, *, term: int, former_term: int) -> bool:
        is_closed = self.views.current.replaying and self.confirms_replays
        return is_closed and self._writable_terms[-2:] == [former_term, term]

    async def switch_over(self) -> None:
        """Begin a term as a switchover does, once the sessions have asked the old leader for their state."""
        self.change(writable=False)
        while await self.listener.respond("uploads", {}):
            await trio.lowlevel.checkpoint()
        self.change(term=self.views.current.term + 1, writable=True)

    async def next_term(self, *connections: Any) -> None:
        """Begin one when these sessions' user variables are read: behind a response, and before the next."""
        for connection in connections:
            await self.run(connection.ping)
        self.change(term=self.views.current.term + 1)

    @property
    def node(self) -> Cluster:
        return self

    reading_node = node

    def reselect_reader(self) -> bool:
        return False

    def reject_reader(self) -> bool:
        return False

    async def open_local(self, proxy_header: bytes) -> trio.abc.Stream:
        return await self._open(self.local.socket_path, proxy_header)

    async def request_login(self, request: bytes, *, pipelined: bool) -> trio.abc.Stream:
        if not self.link.takes_channels:
            self.link_to_leader(self._link_nursery)
        stream = self.link.open(b"", ConfirmedChannel)
        self.leader_streams.append(stream)
        await stream.send_all(request)
        return stream

    def link_to_leader(self, nursery: trio.Nursery, *ends: socket.socket) -> None:
        self._link_nursery = nursery
        self.link = link_to_leader(nursery, self, self.leaders_lease, *ends)

    async def open_primary(self, proxy_header: bytes) -> NonblockingStream:
        """Connect as the leader's node does; a test may replace this to disturb the connection."""
        return await self._open(self.pair.primary.socket_path, proxy_header)

    async def open_leader(self, proxy_header: bytes) -> trio.abc.Stream:
        stream = await self.open_primary(proxy_header)
        self.leader_streams.append(stream)
        return stream

    async def open_log(self, request: LogRequest) -> trio.abc.Stream:
        raise OSError("no node has a log here")

    async def _open(self, path: str, proxy_header: bytes) -> NonblockingStream:
        stream = await open_unix_stream(path)
        # A server that is full has said so by now, and may have closed.
        with contextlib.suppress(trio.BrokenResourceError):
            await stream.send_all(proxy_header)
        return stream

    async def _query_local(self, sql: str) -> Any:
        try:
            async with await self.local.connect() as connection:
                return await connection.query(sql)
        except (ConnectionLost, ServerError) as error:
            raise ControlLost(str(error)) from error

    async def state_uses(self, *, term: int, names):
        try:
            async with await self.pair.primary.connect() as connection:
                return await state_uses(connection, names)
        except (OSError, WolfScaleError) as error:
            raise ControlLost(str(error)) from error

    async def accounts(self, user: str, *, on_leader: bool = False) -> Sequence[Account]:
        return parse_accounts(await self.account_rows(user, on_leader=on_leader))

    async def account_rows(self, user: str, *, on_leader: bool = False) -> list[dict[str, str | None]]:
        async with await (self.pair.primary if on_leader else self.local).connect() as connection:
            result = await connection.query(
                "SELECT User AS user, Host AS host, Priv AS priv FROM mysql.global_priv "
                f"WHERE User IN ({literal(user)}, '')"
            )
        return result.mappings()

    async def intent_begin(self, connection_id: int, *, term: int, tables=None, is_program=False) -> None:
        (self._in_program.add if is_program else self._in_program.discard)(connection_id)
        self.ddl_markers.append(("begin", connection_id))

    async def intent_end(self, connection_id: int, *, term: int, finished: bool) -> None:
        self.ddl_markers.append(("end" if finished else "unknown", connection_id))

    async def read_position(self) -> int:
        self.positions_asked += 1
        if self.views.current.leader is None:
            raise ControlLost("no majority confirmed a leader")
        return self.views.current.committed_sequence if self.confirmed is None else self.confirmed

    def let_log_tell(self) -> None:
        """Tell what became of later statements. A new binlog begins, since all of the newest is parsed."""
        self.pair.primary.execute("FLUSH BINARY LOGS")
        self.log_tells = True

    async def is_written(self, *, term: int, sequence: int) -> bool:
        if not self.log_tells:
            raise ControlLost("the log does not tell")
        return not self.forgets and any(group.sequence == sequence for group, _ in self._logged())

    async def groups_written(
        self, *, term: int, thread_id: int, after: int, definition: bool, marked: bool, **_clues: Any
    ) -> Sequence[WrittenGroup] | None:
        """As a node tells it, by the primary's own binlog; before 11.5 any connection's groups are meant."""
        if not self.log_tells:
            return None
        if not thread_id:
            return None if any(group.sequence > after for group, _ in self._logged()) else []
        return [
            group
            for group, thread in self._logged()
            if group.sequence > after
            and (thread == thread_id or (thread is None and not (definition and group.plain)))
        ]

    def _logged(self) -> Iterator[tuple[WrittenGroup, int | None]]:
        [(directory, file)] = self.pair.primary.execute("SELECT @@datadir, @@log_bin_basename")
        file = sorted(Path(directory).glob(f"{Path(file).name}.{'[0-9]' * 6}"))[-1]
        content, start = file.read_bytes(), len(MAGIC)
        for group in scan_file(file).groups:
            while (header := parse_header(content, start)).type != EventType.GTID:
                start += header.length
            events, start = content[start : group.end_position], group.end_position
            written = WrittenGroup(sequence=group.gtid.sequence, plain=group.transactional, events=events)
            yield written, thread_of_group(events)

    async def report_deadly(self, statement: DeadlyStatement) -> None:
        self.deadly.append(statement)

    async def report_write_locks(self, *, term: int, holder: int, holds: bool, **_details: object) -> None:
        pass

    async def report_table_locks(self, *, term: int, begins: bool) -> None:
        pass

    async def members(self) -> list[dict[str, str]]:
        return [{"Name": "n", "Role": "follower"}, {"Name": "m", "Role": "leader"}]

    async def spread_settings(
        self, *, term: int, names: Sequence[str], defaults: Sequence[str], user: str
    ) -> None:
        if self.no_settings:
            raise ControlLost(self.no_settings)
        self.spread.append((term, list(names), list(defaults), user))

    async def settings(self) -> list[dict[str, str]]:
        return [{"Name": "long_query_time", "Value": "2.000000", "Set_by": "app", "Changed_at": "now"}]

    async def kill(self, call: KillCall) -> Killed:
        response = await self.listener.respond("kill", {"call": msgspec.to_builtins(call)})
        return msgspec.convert(response, Killed)

    async def interrupt(
        self, connection_id: int, *, leader: bool, term: int, connection: bool, unasked: bool = False
    ) -> bool:
        """As a node does it, without the look whether it commits: `committing` says so."""
        self.interrupted.append((connection_id, leader, connection))
        if self.committing:
            return False
        server = self.pair.primary if leader else self.local
        async with await server.connect() as admin:
            if unasked:
                sessions = ClientSessions(admin.query, own_user="root")
                sessions.programs, self.endings[connection_id] = self._in_program, Ending.NODE
                return not await sessions.interrupt_harmlessly({connection_id})
            try:
                await admin.query(f"KILL {'CONNECTION' if connection else 'QUERY'} {connection_id}")
            except ServerError as error:
                if error.errno != Errno.NO_SUCH_THREAD:
                    raise
        return True

    async def ending_of(self, connection_id: int, *, leader: bool, term: int, seconds: float) -> Ending:
        if connection_id not in self.endings:
            raise ControlLost("the node does not respond")
        return self.endings[connection_id]

    async def report_error(self, report) -> None:
        """There is no node that would check the data."""

    async def is_applying_blocked(self) -> bool:
        async with await self.pair.replica.connect() as connection:
            result = await connection.query(
                "SELECT 1 FROM information_schema.processlist WHERE user='system user' "
                "AND state LIKE 'Waiting for table metadata lock%'"
            )
        return bool(result.rows)

    async def sessions(self) -> list[dict[str, str]]:
        rows: list[dict[str, str]] = await self.listener.respond("sessions", {})
        return rows

    async def statements(self, _order, _limit, user):
        encoded = await self.listener.respond("statements", {"running": True})
        report = msgspec.msgpack.decode(encoded, type=WorkerStatements)
        records = [*report.entries, *report.running]
        return StatementReport(statements=list(statement_rows(records, user, time.time())), missing=[])

    async def process_list(self, *, described: bool = False) -> Processes:
        """As two nodes tell it: n, beside the local server, and m, whose server is the primary."""
        sessions: list[dict[str, str]] = await self.listener.respond("sessions", {})
        threads = {}
        for node, server in (("m", self.pair.primary), ("n", self.local)):
            async with await server.connect() as admin:
                columns, threads[node] = await ClientSessions(admin.query, own_user="root").threads()
        told = [
            NodeProcesses(node="m", leads=not self.leads, columns=columns, threads=threads["m"]),
            NodeProcesses(
                node="n", leads=self.leads, columns=columns, threads=threads["n"], sessions=sessions
            ),
        ]
        return merged(told, self.silent)

    async def take_ids(self, count: int) -> list[int]:
        if self.no_ids:
            raise ControlLost(self.no_ids)
        first = self.ids_given + 1
        self.ids_given += count
        return [FIRST_ID + number for number in range(first, first + count)]

    async def watch(self) -> None:
        """Push positions as a node would."""
        async with (
            _Position(self.pair.primary, "gtid_binlog_pos") as primary,
            _Position(self.pair.replica, "gtid_slave_pos") as replica,
        ):
            replicated = None
            while True:
                committed = await primary.read()
                # A replica that is level cannot move, and this loop runs a thousand times a second.
                if replicated != committed and not self.leads:
                    replicated = await replica.read()
                view = self.views.current
                if self.hold_commits:
                    committed = view.committed_sequence
                applied = (
                    view.applied_sequence if self.hold_applied else committed if self.leads else replicated
                )
                fresh = msgspec.structs.replace(view, committed_sequence=committed, applied_sequence=applied)
                if fresh != view:
                    self.views.update(fresh)
                await trio.sleep(0.001)

    async def until_sessions(self, condition: Callable[[list[dict[str, str]]], Any]) -> Any:
        """Wait until a function of the proxy's list of sessions has a true result, and return it."""

        async def result() -> Any:
            return condition(await self.sessions())

        return await until(result, condition.__qualname__)

    async def run(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Run a synchronous client in a thread, bounded."""
        with trio.fail_after(60):
            return await trio.to_thread.run_sync(function, *arguments, abandon_on_cancel=True)

    def connect(self, **options: Any) -> Any:
        """A PyMySQL connection through the proxy; call it in a thread."""
        defaults: dict[str, Any] = {
            "host": self.address[0],
            "port": self.address[1],
            "user": "app",
            "password": PASSWORD,
            "database": "demo",
            "autocommit": None,
            "read_timeout": 60,
        }
        return pymysql.connect(**(defaults | options))


class LeadersLease:
    """The lease of the leader's node. Once it is over, `confirms` is asked."""

    def __init__(self) -> None:
        self.is_held = True
        self.confirms: Callable[[], bool] = lambda: True

    def holds(self, term: int) -> bool:
        return self.is_held

    async def confirm(self, term: int, *, is_patient: bool = False) -> Confirmation:
        await trio.lowlevel.checkpoint()
        return Confirmation.RECEIVED if self.confirms() else Confirmation.NONE


def link_to_leader(nursery, backends, lease, *ends) -> SharedLink:
    """Serve requests for logins as the leader's node does, between two connected sockets."""
    loop, views = EventLoop(), _LeadersViews(backends.views)

    def open_server(_view: View, proxy_header: bytes) -> Any:
        return backends.open_primary(proxy_header)

    def serve(_header: bytes, stream: NonblockingStream) -> None:
        sessions = LinkSessions(lambda: False, ConnectionFile())
        nursery.start_soon(log_in_and_relay, loop, stream, views, open_server, lease, sessions)

    ours, theirs = map(NonblockingStream, ends or socket.socketpair())
    link, served = SharedLink(loop, ours), SharedLink(loop, theirs, serve)

    async def run() -> None:
        with contextlib.closing(link), contextlib.closing(served):
            await loop.run()

    nursery.start_soon(run)
    return link


class _LeadersViews:
    """A proxy's views as the leader's node has them."""

    def __init__(self, views: Views) -> None:
        self._views, self.changes, self.progress = views, views.changes, views.progress

    @property
    def current(self) -> View:
        return msgspec.structs.replace(self._views.current, is_leader=True, leader=self._views.current.node)


class _Position:
    """A server's GTID position, over restarts of it."""

    def __init__(self, server: ScratchMariaDB, variable: str) -> None:
        self._server = server
        self._sql = f"SELECT @@GLOBAL.{variable}"
        self._connection: Connection | None = None

    async def read(self) -> int:
        try:
            if self._connection is None:
                self._connection = await self._server.connect()
            text = await self._connection.value(self._sql) or ""
        except ConnectionLost, ServerError:
            self._connection = None
            return 0
        return int(text.rpartition("-")[2] or 0)

    async def __aenter__(self) -> _Position:
        return self

    async def __aexit__(self, *exception: object) -> None:
        if self._connection is not None:
            await self._connection.aclose()


@asynccontextmanager
async def cluster(
    pair: Pair,
    *,
    leads: bool = False,
    limits: SessionLimits | None = None,
    tls: ClientTls | None = None,
    server_connections: int = 0,
    reuse_connections: bool = True,
) -> AsyncIterator[Cluster]:
    """A proxy before the pair, serving."""
    pair.check_not_crashed()
    stand_in = Cluster(
        pair,
        leads=leads,
        limits=limits,
        tls=tls,
        server_connections=server_connections,
        reuse_connections=reuse_connections,
    )
    listening = socket.create_server(("127.0.0.1", 0))
    stand_in.address = listening.getsockname()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(stand_in.watch)
        nursery.start_soon(stand_in.open_barriers)
        stand_in.link_to_leader(nursery)
        await nursery.start(stand_in.listener.serve, [listening])
        yield stand_in
        nursery.cancel_scope.cancel()


@contextmanager
def told_settings(server: ScratchMariaDB) -> Iterator[tuple[Any, Callable[[str], dict[bytes, bytes]]]]:
    """A connection to a server itself, and what runs a text there and gives the variables told of."""
    connection: Any = pymysql.connect(
        host="127.0.0.1",
        port=server.port or 0,
        user="app",
        password=PASSWORD,
        client_flag=Capability.SESSION_TRACK,
    )

    def told(sql: str) -> dict[bytes, bytes]:
        connection._execute_command(Command.QUERY, sql)
        packet = connection._read_packet().get_all_data()
        return parse_ok(packet, Capability.SESSION_TRACK | Capability.PROTOCOL_41).session_changes.variables

    with connection:
        yield connection, told


def rows(connection: Any, sql: str, *parameters: Any) -> list[tuple[Any, ...]]:
    """All rows of a statement."""
    with connection.cursor() as cursor:
        cursor.execute(sql, parameters or None)
        return list(cursor.fetchall())
