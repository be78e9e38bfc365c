"""The gateway runs the HTTP API's SQL on this node's MariaDB or the leader's (`api.data.gateway`)."""

from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager

import trio

from wolfscale.api.data.gateway import NoLeaderError, NoReplicaError
from wolfscale.api.problems import Problem
from wolfscale.cluster.http_sql.connection_pool import Pool
from wolfscale.cluster.http_sql.ddl_checks import checked_ddl
from wolfscale.cluster.links.leader_links import LeaderLinks
from wolfscale.cluster.proxy_calls.ddl_marker_calls import DdlMarkerCalls
from wolfscale.cluster.proxy_calls.error_calls import ErrorCalls
from wolfscale.cluster.proxy_calls.zone_calls import ZoneCalls
from wolfscale.common import logs
from wolfscale.common.reports.deadly_statements import DEADLY, DeadlyStatement, DeadlyStatements
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.gtid import parse_gtid_position
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import DEFAULT_CAPABILITIES, Connection
from wolfscale.mysql.constants import Capability
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.mysql.names import lower_case
from wolfscale.mysql.writes import WriteFinder
from wolfscale.node.errors import NodeError, RpcError
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.confirmed_socket import heads_of
from wolfscale.proxy.cluster.error_reports import ErrorReport
from wolfscale.proxy.cluster.fallback import wait_unless_leader_is_sooner
from wolfscale.proxy.cluster.limits import MIN_NODE_SECONDS
from wolfscale.proxy.cluster.node_backends import open_in_term
from wolfscale.proxy.cluster.staleness import Staleness
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.cluster.zone_verdicts import ZoneVerdicts, may_make_pair
from wolfscale.proxy.errors import ClosedDatabase
from wolfscale.proxy.rules.summary import StatementSummary, summarize
from wolfscale.proxy.sql.database_names import named_databases
from wolfscale.proxy.sql.digest_text import DigestText, digest_text
from wolfscale.raft.errors import RaftError
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.mariadb.server.process import PROXY_HEADER, Account

log = logs.logger("wolfscale.app.gateway")

WRITING_CONNECTIONS = 8
LEADER_READING_CONNECTIONS = 4
REPLICA_CONNECTIONS = 8
MAX_PACKET_BYTES = 32 << 20
"""A response packet, and so a single value, may be at most this long."""
RETRY_SECONDS = 0.05
OPEN_SECONDS = 3.0
"""Connecting and logging in time out after this long, which only a hung server should reach."""
LOCK_SECONDS = 10
_UTC = "+00:00"

# The server marks JSON and UUID columns only for clients that identify as MariaDB clients.
_CAPABILITIES = int(DEFAULT_CAPABILITIES) & ~int(Capability.MYSQL) | int(Capability.MARIADB_EXTENDED_METADATA)
_SESSION = (
    "SET SESSION sql_mode='STRICT_ALL_TABLES,ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION', "
    "character_set_client=utf8mb4, character_set_results=utf8mb4, collation_connection=utf8mb4_general_ci, "
    f"time_zone='{_UTC}', autocommit=1, foreign_key_checks=1, unique_checks=1, sql_select_limit=DEFAULT, "
    f"lock_wait_timeout={LOCK_SECONDS}, innodb_lock_wait_timeout={LOCK_SECONDS}, "
    "session_track_system_variables='last_gtid', "
)
# Only the lock wait timeouts limit a write; a commit waits for its majority without a timeout.
_WRITING = "tx_read_only=0, max_statement_time=0"
_NO_EPOCH = 0
_DIGESTED_CHARACTERS = 4096
"""This is `MAX_WHOLE_BYTES` of `proxy.rules.digest`, whose import would load the parser into the node."""
_CUT_OFF = "this node is cut off: it has not reached a leader within [proxy] write_wait_ms"
_NOT_READY = frozenset(
    {Errno.ACCESS_DENIED_ERROR, Errno.SERVER_SHUTDOWN, Errno.QUERY_INTERRUPTED, Errno.CONNECTION_KILLED}
)
"""A server refuses a login with these errors while it shuts down, or while it lacks the API account.

The cluster's first primary creates that account right after its promotion.
"""


class GatewaySession:
    """One HTTP request uses this session on the leader's MariaDB; see `api.data.gateway.LeaderSession`."""

    def __init__(
        self,
        connection: Connection,
        *,
        term: int,
        views: Views,
        acknowledged: Acknowledged,
        ddl_markers: DdlMarkerCalls,
        zones: ZoneVerdicts,
        wait: float,
    ) -> None:
        self.connection = connection
        self._acknowledged = acknowledged
        self.term = term
        self._views = views
        self._ddl_markers = ddl_markers
        self._zones = zones
        self._wait = wait

    async def wait_committed(self, gtid: str) -> bool:
        """Wait until a GTID from this session's term is committed; return False if that stays unknown."""
        views, term = self._views, self.term
        sequence = max(part.sequence for part in parse_gtid_position(gtid))
        heads = heads_of(self.connection.packets.stream)

        def is_committed() -> bool:
            is_told = heads is not None and heads.committed_sequence >= sequence
            return is_told or views.progress.is_committed(sequence, term)

        with trio.move_on_after(self._wait), views.unless_cut_off():
            await views.wait_until(lambda: is_committed() or views.current.term != term)
        if not is_committed():
            return False
        self._acknowledged.note(sequence)
        return True

    def check_open(self, database: str | None, ddl: str = "") -> None:
        """Check that no import closes a database to writes, nor any that DDL names."""
        if not (closed := {lower_case(name) for name in self._views.current.closed}):
            return
        for name in (database or "", *named_databases(tokenize(ddl, LexerMode()).tokens, LexerMode())):
            if lower_case(name) in closed:
                raise Problem(403, "read_only", str(ClosedDatabase(name)))

    async def check_zone(self, sql: str, database: str | None) -> None:
        """Check that replicas compute the same generated columns for a statement, which runs in UTC."""
        views = self._views
        if _UTC in self._zones.global_zones(views.current) and not may_make_pair(
            sql.encode(errors="replace")
        ):
            return
        finder = WriteFinder(database or "", _UTC, LexerMode())
        writes = list(finder.writes_of_client(tokenize(sql, LexerMode()).tokens))
        try:
            with views.while_term_lasts(), views.unless_cut_off():
                if reason := await self._zones.refusal(writes, views.current, views.progress.redefined):
                    raise Problem(403, "refused", f"{reason}. HTTP itself always writes in UTC")
                return
        except NodeError as error:
            log.debug("the leader did not check a write's time zone", reason=str(error))
        await self.connection.aclose_forcefully()
        raise ConnectionLost("the leader did not check the write's time zone")

    @asynccontextmanager
    async def marked_ddl(self, tables: Collection[TableName] | None = None) -> AsyncIterator[None]:
        """Hold the leader's DDL-in-progress marker while the caller executes DDL."""
        number = self.connection.connection_id
        try:
            await self._ddl_markers.begin(number, term=self.term, tables=tables)
        except NodeError as error:
            raise NoLeaderError(f"the leader could not prepare for the DDL statement: {error}") from error
        finished = False
        try:
            yield
            finished = True
        except ServerError:
            finished = True
            raise
        finally:
            # If this call fails, the leader detects by itself that the session has ended.
            with trio.CancelScope(shield=True), trio.move_on_after(self._wait), self._views.unless_cut_off():
                try:
                    await self._ddl_markers.end(number, term=self.term, finished=finished)
                except NodeError as error:
                    log.debug("the end of a definition was not told", reason=str(error))
            if not finished:
                await self.connection.aclose_forcefully()


class Gateway:
    """The gateway gives HTTP requests pooled sessions on the leader's MariaDB and on the local one.

    It implements `api.data.gateway.SqlGateway`, and works only while `run` is running.

    Args:
        node: the Raft node, which connects to the leader and requests read indexes.
        views: the current view of the cluster.
        acknowledged: the record of the commits that were acknowledged to clients.
        ddl_markers: the RPCs that set and clear the leader's DDL marker.
        errors: the RPC that reports errors which may show damage.
        zones: the RPC that checks writes outside the global time zone.
        account: the account that the gateway logs in with on every server.
        default_database: the database of unqualified table names.
        node_account: the name of the node's own account.
        write_wait_seconds: how long a request waits for a leader.
        read_wait_seconds: how long a read waits for the local server.
        staleness: the limit on the age of the local server's data for reads.
        has_lease: a function that returns whether the node has a read lease.
    """

    def __init__(
        self,
        *,
        node: Node,
        views: Views,
        acknowledged: Acknowledged,
        ddl_markers: DdlMarkerCalls,
        errors: ErrorCalls,
        deadly: DeadlyStatements,
        zones: ZoneCalls,
        account: Account,
        default_database: str | None,
        node_account: str,
        write_wait_seconds: float,
        read_wait_seconds: float,
        staleness: Staleness,
        has_lease: Callable[[], bool],
    ) -> None:
        self.default_database = default_database
        self.write_wait_seconds = write_wait_seconds
        self.read_wait_seconds = read_wait_seconds
        self._staleness = staleness
        self._has_lease = has_lease
        self._node = node
        self._views = views
        self._acknowledged = acknowledged
        self._ddl_markers = ddl_markers
        self._errors = errors
        self._deadly = deadly
        self._zones = ZoneVerdicts(zones.check)
        self._node_account = node_account
        self._committed = CommittedSequence(node.log)
        self._leader_links = LeaderLinks(node.dialer)
        # Separate pools ensure that slow reads never keep writes waiting.
        self._writers = Pool(self._open_leader, account, size=WRITING_CONNECTIONS)
        self._leader_readers = Pool(self._open_leader, account, size=LEADER_READING_CONNECTIONS)
        self._replicas = Pool(self._open_replica, account, size=REPLICA_CONNECTIONS)

    async def run(self) -> None:
        """Serve the links to the leader, and close connections of earlier terms, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._leader_links.run)
            await self._close_stale()

    async def _close_stale(self) -> None:
        views = self._views
        try:
            while True:
                view = views.current
                # Responses from a former leader cannot be trusted.
                for leaders in (self._writers, self._leader_readers):
                    await leaders.keep_only(_NO_EPOCH if view.cut_off else view.term, idle=view.writable)
                await self._replicas.keep_only(_NO_EPOCH, idle=view.database_ready)
                await views.changes.wait_until(lambda seen=view: _differs(views.current, seen))  # type: ignore[misc]
        finally:
            with trio.CancelScope(shield=True):
                for pool in (self._writers, self._leader_readers, self._replicas):
                    await pool.close()

    def summarize(self, sql: str) -> StatementSummary:
        """Classify an SQL statement and return its summary."""
        return summarize(sql, node_account=self._node_account)

    def without_values(self, sql: str) -> str:
        """Return a statement's digest text, which has neither literals nor comments."""
        return _digest(sql).text

    def report_deadly(self, sql: str) -> DeadlyStatement:
        """Name a statement that has lost too many servers in the log and in status, and return its record."""
        digest = _digest(sql)
        statement = DeadlyStatement(digest=digest.id, text=digest.text, user="")
        log.warning(DEADLY, digest=digest.id, statement=digest.text)
        self._deadly.note(statement)
        return statement

    async def checked_ddl(self, connection: Connection, ddl: str) -> str:
        """Check DDL against the leader's tables, and return the SQL to send."""
        return await checked_ddl(connection, ddl, self._node_account)

    @asynccontextmanager
    async def leader(
        self,
        *,
        until: float,
        database: str | None = None,
        read_only_seconds: float | None = None,
        sql: str = "",
    ) -> AsyncIterator[GatewaySession]:
        """Yield a pooled session on the leader's MariaDB."""
        setup = _SESSION + (_WRITING if read_only_seconds is None else _reading(read_only_seconds))
        pool = self._writers if read_only_seconds is None else self._leader_readers
        async with pool.slot(until) as slot:
            if not slot:
                raise NoLeaderError("too many requests at once")
            try:
                connection = await self._leader_connection(pool, until, setup, database)
            except NoLeaderError as error:
                if read_only_seconds is None or not (too_old := self._why_too_old()):
                    raise
                raise NoLeaderError(f"{error}; {too_old}, so ask another node") from error
            session = GatewaySession(
                connection,
                term=pool.epoch_of(connection),
                views=self._views,
                acknowledged=self._acknowledged,
                ddl_markers=self._ddl_markers,
                zones=self._zones,
                wait=self.write_wait_seconds,
            )
            async with pool.using(connection), self._reporting(database, sql, leader=True):
                yield session

    @asynccontextmanager
    async def _reporting(self, database: str | None, sql: str = "", *, leader: bool) -> AsyncIterator[None]:
        """Report a server's error that may show damage; the leader then runs a read of a corrupt table."""
        try:
            yield
        except WolfScaleError as failure:
            error, schema = failure if isinstance(failure, ServerError) else failure.__cause__, database or ""
            if isinstance(error, ServerError) and (
                report := ErrorReport.of(
                    error, sql.encode(errors="replace"), schema.encode(), leader=leader, is_ddl=leader
                )
            ):
                await self._errors.report(report)
                if not leader:
                    raise NoReplicaError(str(error)) from error
            raise

    def _why_too_old(self) -> str:
        """Return why this node's data is too stale to read, or an empty string if it is fresh enough."""
        staleness = self._staleness
        if not staleness.is_exceeded(self._views.progress.applied_sequence):
            return ""
        return f"this node's data may be more than {staleness.max_seconds:g} s old (max_staleness_seconds)"

    async def _leader_connection(
        self, pool: Pool, until: float, setup: str, database: str | None
    ) -> Connection:
        views = self._views
        reason = "no leader is known"
        while True:
            with trio.move_on_at(until), views.unless_cut_off():
                await views.changes.wait_until(lambda: views.current.writable and not views.current.replaying)
                term = views.current.term
                if views.current.is_leader and not self._has_lease():
                    # Even an error or a count of rows may show what a successor has changed.
                    reason = "no majority has confirmed that this node leads"
                    await self.confirmed_sequence()
                try:
                    with trio.fail_after(OPEN_SECONDS):
                        connection = await pool.get(term, setup, database)
                    if pool.epoch_of(connection) == views.current.term == self._node.term:
                        return connection
                    await connection.aclose_forcefully()
                    reason = "the leader has just changed"
                except (ConnectionLost, RemoteProtocolError, OSError) as error:
                    reason = str(error)
                except trio.TooSlowError:
                    reason = f"the leader did not respond within {OPEN_SECONDS:g} s"
                except ServerError as error:
                    if error.errno not in _NOT_READY:
                        raise
                    reason = str(error)
                await trio.sleep(RETRY_SECONDS)
            if views.current.cut_off:
                raise NoLeaderError(_CUT_OFF)
            if trio.current_time() >= until:
                raise NoLeaderError(f"{reason}; waited {self.write_wait_seconds:g} s")

    @asynccontextmanager
    async def replica(
        self, *, until: float, database: str | None = None, read_only_seconds: float, heeds_locks: bool = True
    ) -> AsyncIterator[Connection]:
        """Yield a pooled read-only session on this node's MariaDB."""
        async with self._replicas.slot(until) as slot:
            if not slot:
                raise NoReplicaError("too many requests at once")
            if not self._views.current.database_ready:
                raise NoReplicaError("this node's MariaDB is not ready")
            if too_old := self._why_too_old():
                raise NoReplicaError(too_old)
            applied = self._views.progress.applied_sequence
            if heeds_locks:
                self._check_unlocked(applied)
            try:
                setup = _SESSION + _reading(read_only_seconds)
                with trio.fail_after(OPEN_SECONDS):
                    connection = await self._replicas.get(_NO_EPOCH, setup, database)
            except (ConnectionLost, RemoteProtocolError, OSError) as error:
                raise NoReplicaError(str(error)) from error
            except trio.TooSlowError as error:
                raise NoReplicaError(f"it did not respond within {OPEN_SECONDS:g} s") from error
            except ServerError as error:
                if error.errno not in _NOT_READY:
                    raise
                raise NoReplicaError(str(error)) from error
            async with self._replicas.using(connection), self._reporting(database, leader=False):
                yield connection
            if heeds_locks:
                self._check_unlocked(applied)

    def _check_unlocked(self, applied: int) -> None:
        if applied < self._views.progress.locked_until:
            raise NoReplicaError("it may show unfinished changes of LOCK TABLES ... WRITE")

    async def wait_applied(self, sequence: int, seconds: float) -> bool:
        """Wait until this node's MariaDB has applied a GTID sequence; return whether it did in time."""
        views = self._views
        if not views.current.database_ready:
            return False
        has_leader = views.current.writable and not views.current.cut_off
        seconds = seconds if has_leader else max(seconds, MIN_NODE_SECONDS)
        await wait_unless_leader_is_sooner(
            views, lambda: views.progress.applied_sequence >= sequence, seconds
        )
        return views.current.database_ready and views.progress.applied_sequence >= sequence

    async def confirmed_sequence(self) -> int:
        """Obtain a read index, wait until it is committed here, and return the committed GTID sequence."""
        node = self._node
        reason = "no majority confirmed a leader"
        with trio.move_on_after(self.write_wait_seconds), self._views.unless_cut_off():
            while True:
                try:
                    index = await node.read_index(timeout=self.write_wait_seconds)
                except (RpcError, RaftError) as error:
                    # The leader was lost during the request, so ask its successor.
                    reason = str(error)
                    await trio.sleep(RETRY_SECONDS)
                    continue
                except NodeError as error:
                    raise NoLeaderError(str(error)) from error
                if node.commit_index < index:
                    node.reads.hurry_leader()
                await node.log.changes.wait_until(lambda seen=index: node.commit_index >= seen)  # type: ignore[misc]
                return self._committed.value
        if self._views.current.cut_off:
            raise NoLeaderError(_CUT_OFF)
        raise NoLeaderError(f"{reason}; waited {self.write_wait_seconds:g} s")

    async def _open_leader(self, term: int, account: Account) -> Connection:
        view = self._views.current
        if view.term != term:
            raise ConnectionLost("the leader has just changed")
        if view.is_leader:
            return await _log_in(account, await _open_socket(view), PROXY_HEADER)
        stream = await open_in_term(self._views, lambda newest: self._leader_links.open(newest, PROXY_HEADER))
        return await _log_in(account, stream, b"")

    async def _open_replica(self, _epoch: int, account: Account) -> Connection:
        return await _log_in(account, await _open_socket(self._views.current), PROXY_HEADER)


async def _log_in(account: Account, stream: trio.abc.Stream, proxy_header: bytes) -> Connection:
    connection = await Connection.connect(
        user=account.user,
        password=account.password,
        stream=stream,
        proxy_header=proxy_header,
        capabilities=_CAPABILITIES,
    )
    connection.packets.max_payload_bytes = MAX_PACKET_BYTES
    return connection


async def _open_socket(view: View) -> trio.SocketStream:
    if view.database_socket is None:
        raise ConnectionLost("this node has no MariaDB of its own")
    return await trio.open_unix_socket(view.database_socket)


def _reading(seconds: float) -> str:
    return f"tx_read_only=1, max_statement_time={seconds:.3f}"


def _differs(view: View, seen: View) -> bool:
    return any(
        getattr(view, name) != getattr(seen, name)
        for name in ("term", "writable", "database_ready", "cut_off")
    )


def _digest(sql: str) -> DigestText:
    lexed = tokenize(sql[:_DIGESTED_CHARACTERS], LexerMode())
    return digest_text(lexed, is_whole=len(sql) <= _DIGESTED_CHARACTERS, is_decoded=True)
