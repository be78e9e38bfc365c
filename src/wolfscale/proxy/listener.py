"""The listener accepts clients, and limits their number and the time that they take to log in."""

import contextlib
import functools
import math
import socket
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Any

import msgspec
import trio

from wolfscale.common import logs
from wolfscale.common.logs import audit
from wolfscale.errors import WolfScaleError
from wolfscale.host.net.hangups import Hangups
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.results import build_error
from wolfscale.proxy import audit_trail
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.pool import ConnectionPool
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.cluster.kill_calls import KillCall, Killed
from wolfscale.proxy.cluster.limits import DRAIN_SECONDS, SessionLimits
from wolfscale.proxy.cluster.lock_demand import LockDemand
from wolfscale.proxy.cluster.settings import ProxySettings
from wolfscale.proxy.cluster.statement_totals import StatementTable
from wolfscale.proxy.entrance import accept_clients
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.access import LoginAccess
from wolfscale.proxy.execution.statement_meter import worker_statements
from wolfscale.proxy.failover.replay_starter import replay_all
from wolfscale.proxy.login.admission import Admission
from wolfscale.proxy.login.authentication import LoginRefused
from wolfscale.proxy.login.client_tls import ClientTls
from wolfscale.proxy.login.login import LoggedIn, relay_login
from wolfscale.proxy.login.origin import TrustedNetworks
from wolfscale.proxy.login.recent_accounts import RecentAccounts
from wolfscale.proxy.login.reserve import LOGIN_SECONDS, Reserve, TooManyConnections, reserved_for
from wolfscale.proxy.relay.relay import Relay
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.session.assembly import Worker
from wolfscale.proxy.session.client import Client
from wolfscale.proxy.session.draining import POLL_SECONDS, request_seconds
from wolfscale.proxy.session.held_connections import HeldConnections
from wolfscale.proxy.session.idle import IdleSessions
from wolfscale.proxy.session.ids import SessionIds, first_id
from wolfscale.proxy.session.reaper import Reaper
from wolfscale.proxy.session.session import Session
from wolfscale.proxy.split.deferred_locks import report_table_locks, take_deferred_locks
from wolfscale.proxy.statistics import Statistics

log = logs.logger("wolfscale.proxy.listener")

MAX_LOGINS = 256
"""A worker runs this many logins at a time; further clients wait, up to the login timeout."""


class Listener:
    """A listener serves the clients that connect to a worker's listening sockets.

    Attributes:
        statistics: the worker's counters.
        settings: the settings in force.
        drain_seconds: how long after `drain` the call of `end_drain` will come.
    """

    def __init__(
        self,
        backends: Backends,
        settings: ProxySettings,
        *,
        limits: SessionLimits | None = None,
        max_logins: int = MAX_LOGINS,
        tls: ClientTls | None = None,
        acknowledged: Acknowledged | None = None,
        of_session: Callable[[], AbstractContextManager[Backends]] | None = None,
    ) -> None:
        """Create a listener that does not accept clients yet.

        Args:
            backends: the servers that sessions use.
            settings: the operator's settings, which `configure` can change.
            limits: the timeouts and staleness limits of sessions, in place of those that the settings give.
            max_logins: how many clients may be logging in at a time.
            tls: the TLS that clients are offered; None offers no TLS.
            acknowledged: the state shared with the proxy's other workers; None if there are no others.
            of_session: a factory for each session's own backends, if sessions read from different servers.
        """
        self.statistics = Statistics()
        self.drain_seconds = DRAIN_SECONDS
        self._backends = backends
        self._of_session = of_session or (lambda: contextlib.nullcontext(backends))
        self._tls = tls
        self.settings = settings
        self._trusted = TrustedNetworks(settings.proxy_protocol_networks)
        self._max_sessions = settings.max_connections
        self._admission = Admission(max_sessions=settings.max_connections, max_logins=max_logins)
        self._reserve = Reserve()
        # A standalone proxy has no local server whose connections it could pool.
        self._reuse_connections = settings.reuse_connections and of_session is None
        if limits is None:
            limits = SessionLimits()
            limits.take(settings)
        self._worker = Worker(
            limits=limits,
            statistics=self.statistics,
            statements=StatementTable(),
            acknowledged=acknowledged or Acknowledged(),
            classifier=Classifier(node_account=backends.views.current.node_account),
            relay=Relay(backends.views),
            hangups=Hangups(),
            lock_demand=LockDemand(),
            idle_sessions=IdleSessions(),
            held_connections=HeldConnections(self._share_of_connections),
            pool=ConnectionPool(),
        )
        self._sessions: dict[int, Session] = {}
        self._recent_accounts = RecentAccounts()
        self._ids = SessionIds()
        self._taken_ids: set[int] = set()
        self._draining = trio.Event()
        self._is_drain_over = False
        self._start: Callable[..., None]
        """This callable starts a task while `serve` is running."""

    async def serve(
        self,
        sockets: Sequence[socket.socket],
        *,
        drained: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Accept clients until cancelled, which closes all sessions, or until `drain` has ended them.

        Args:
            sockets: the listening sockets, blocking or not.
            drained: called when the clients are gone. The data API's sessions go on until it returns.
            task_status: reports the start once clients may connect.
        """
        worker = self._worker
        async with trio.open_nursery() as nursery:
            self._start = nursery.start_soon
            nursery.start_soon(worker.relay.run)
            nursery.start_soon(worker.hangups.run)
            nursery.start_soon(worker.idle_sessions.run)
            nursery.start_soon(report_table_locks, self._all_sessions, worker.lock_demand, self._backends)
            nursery.start_soon(worker.lock_demand.write_locks.run, self._has_write_locks, self._backends)
            nursery.start_soon(worker.limits.staleness.run, self._confirmed_sequence)
            if self._reuse_connections:
                nursery.start_soon(worker.pool.run)
            nursery.start_soon(worker.held_connections.run)
            nursery.start_soon(self._save_states)
            nursery.start_soon(Reaper(self._all_sessions, self._backends.views, worker.limits).run)
            task_status.started()
            gives_way = worker.acknowledged.has_more_than_its_share
            await accept_clients(sockets, worker.relay, self._welcome, gives_way, until=self._draining.wait)
            await self._end_sessions()
            # A node kills a worker that has drained, so the counts of a flood cannot wait for its exit.
            await trio.to_thread.run_sync(audit.flush, abandon_on_cancel=True)
            await drained()
            nursery.cancel_scope.cancel()

    async def _save_states(self) -> None:
        """Have the sessions save their state as soon as a leader stops taking writes."""
        views = self._backends.views
        while True:
            await views.changes.wait_until(lambda: views.current.writable)
            await views.changes.wait_until(lambda: not views.current.writable)
            for session in self._all_sessions():
                session.save_state()

    async def _end_sessions(self) -> None:
        """Let the sessions finish until the drain is over, and then stop those that are left."""
        seconds = request_seconds(self.drain_seconds)
        while self.statistics.sessions and not self._is_drain_over:
            for session in self._clients_sessions():
                session.leave(seconds)
            await trio.sleep(POLL_SECONDS)
        # Logins have no statement, and are not waited for. But one may become a session meanwhile.
        stopped: set[Session] = set()
        while sessions := self._clients_sessions():
            for session in sessions - stopped:
                stopped.add(session)
                self._start(session.stop)
            await trio.sleep(POLL_SECONDS)

    async def _confirmed_sequence(self) -> int:
        # A standalone proxy changes the node that it asks, so look the node up each time.
        return await self._backends.node.read_position()

    def configure(self, settings: ProxySettings) -> None:
        """Take new settings, which differ only in keys that can be reloaded; no session is ended for them."""
        self.settings = settings
        self._trusted = TrustedNetworks(settings.proxy_protocol_networks)
        self._worker.limits.take(settings)
        for session in self._all_sessions():
            session.note_new_settings()

    def drain(self) -> None:
        """Stop accepting clients, and end each session between two requests of its application."""
        self._draining.set()

    def end_drain(self) -> None:
        """Interrupt the remaining statements, and end all sessions within `draining.END_SECONDS`."""
        self._draining.set()
        self._is_drain_over = True

    def _share_of_connections(self) -> float:
        """Return how many connections this worker's idle sessions may hold, by its share of the clients."""
        limit, clients = self.settings.server_connections, max(1, self._worker.acknowledged.clients)
        return limit * len(self._sessions) / clients if limit else math.inf

    def _has_write_locks(self) -> bool:
        return any(session.has_write_locks for session in self._all_sessions())

    def _all_sessions(self) -> list[Session]:
        return list(self._sessions.values())

    def _clients_sessions(self) -> set[Session]:
        return {session for session in self._sessions.values() if not session.context.facts.is_own}

    @property
    def is_too_stale(self) -> bool:
        """Return whether the local data may be older than `max_staleness_seconds` allows."""
        return self._worker.limits.staleness.is_exceeded(self._backends.views.progress.applied_sequence)

    def session_of(self, id: int) -> Session | None:
        """Return the session of a client that has logged in, unless it has ended."""
        return self._sessions.get(id)

    async def respond(self, name: str, arguments: dict[str, Any]) -> Any:
        """Respond to the node's request about this worker's sessions.

        Raises:
            WolfScaleError: this worker does not know the request.
        """
        match name:
            case "kill":
                call = msgspec.convert(arguments["call"], KillCall)
                return msgspec.to_builtins(await self._kill(call))
            case "sessions":
                rows = [session.described() for session in self._all_sessions()]
                return rows + self._worker.pool.described()
            case "statements":
                meters = (session.meter for session in self._sessions.values())
                report = worker_statements(self._worker.statements, meters)
                return msgspec.msgpack.encode(report if arguments.get("running") else report.entries)
            case "take_locks":
                self._worker.lock_demand.note(float(arguments["seconds"]))
                if arguments["seconds"]:
                    await take_deferred_locks(self._all_sessions())
                return True
            case "replay":
                await replay_all(self._all_sessions, self._backends.views, int(arguments["term"]))
                return True
            case "configure":
                self.configure(msgspec.convert(arguments["settings"], ProxySettings))
                return True
            case "plan_drain":
                self.drain_seconds = float(arguments["seconds"])
                return True
            case "end_drain":
                self.end_drain()
                return True
            case "uploads":
                # A leader that steps down waits for these sessions.
                return sum(each.connections.passing_on or each.save_state() for each in self._all_sessions())
        raise WolfScaleError(f"a proxy worker knows no request {name!r}: worker and node differ in version")

    async def _kill(self, call: KillCall) -> Killed:
        meant = [session for session in self._all_sessions() if session.is_meant(call)]
        allowed = [session for session in meant if call.privileged or session.user == call.by]
        done: list[bool] = []

        async def kill(session: Session) -> None:
            interruption = session.interruption
            done.append(await (interruption.end() if call.connection else interruption.interrupt()))

        async with trio.open_nursery() as nursery:
            for session in allowed:
                nursery.start_soon(kill, session)
        return Killed(done=sum(done), denied=len(meant) - len(allowed), waiting=len(done) - sum(done))

    def _welcome(self, stream: NonblockingStream) -> None:
        """Start a session for an accepted client, or turn the client away if there are too many."""
        try:
            client = Client(stream, self._trusted)
        except OSError:
            stream.close()
            return
        is_full = self._worker.acknowledged.clients >= self._max_sessions
        if not (self._reserve if is_full else self._admission).arrive(client.address):
            self.statistics.refused_connections += 1
            self._start(_turn_away, client)
            return
        self._begin(client, self._reserve.admission if is_full else self._admission)
        if is_full:
            self._reserve.candidates.add(client.id)
        self.statistics.sessions += 1
        self.statistics.sessions_total += 1
        self._count_clients()

    def welcome_own(self, stream: NonblockingStream) -> None:
        """Start a session for the node's data API, which limits its number of sessions itself."""
        client, admission = Client(stream, self._trusted), Admission(max_sessions=1, max_logins=1)
        client.is_own = True
        admission.arrive(client.address)
        self._begin(client, admission)

    def _begin(self, client: Client, admission: Admission) -> None:
        views = self._backends.views
        client.id = self._ids.take(first_id(views.current.number, views.place), self._taken_ids)
        self._start(self._serve_client, client, admission)
        self._taken_ids.add(client.id)
        self._worker.classifier.node_account = views.current.node_account

    def _count_clients(self) -> None:
        self._worker.acknowledged.count_clients(self.statistics.sessions - len(self._reserve.candidates))

    async def _take_place(
        self,
        client: Client,
        backends: Backends,
        access: LoginAccess,
        connection: BackendConnection,
        user: str,
    ) -> None:
        """Give a client that has connected beyond the limit a place that is free by now, or a reserved one.

        Raises:
            TooManyConnections: there is no place for the client's account.
            UnconfirmedLogin: the account must not log in without a leader.
        """
        await access.admit(user, connection)
        if client.id not in self._reserve.candidates:
            return
        places = self._max_sessions + await reserved_for(backends, connection, user)
        if self._worker.acknowledged.clients >= places:
            await connection.quit()  # MariaDB would log an aborted connection
            raise TooManyConnections
        self._reserve.candidates.remove(client.id)
        self._count_clients()

    async def _serve_client(self, client: Client, admission: Admission) -> None:
        try:
            with self._of_session() as backends:
                try:
                    logged_in = await self._log_in(client, backends, admission)
                finally:
                    admission.leave(client.address)
                if logged_in is not None:
                    self._sessions[client.id] = session = Session(client, logged_in, backends, self._worker)
                    await session.run()
        except Exception as error:
            # This is a bug in the proxy. It ends this session and no other.
            self.statistics.sessions_failed += 1
            log.error("a session failed", error=error)
        finally:
            self._sessions.pop(client.id, None)
            self._count_out(client)
            await client.packets.aclose_forcefully()

    def _count_out(self, client: Client) -> None:
        statistics, worker = self.statistics, self._worker
        statistics.sessions -= not client.is_own
        self._reserve.candidates.discard(client.id)
        self._count_clients()
        self._taken_ids.discard(client.id)
        statistics.reused_connections = worker.pool.taken
        statistics.classified_from_cache = worker.classifier.hits
        statistics.classified_anew = worker.classifier.misses

    async def _log_in(self, client: Client, backends: Backends, admission: Admission) -> LoggedIn | None:
        """Log a client in, or report the failure to the client and return None."""
        packets, limits = client.packets, self._worker.limits
        if client.is_own:
            # Nobody can drop that account, and its queries choose whether they need a leader.
            limits = replace(limits, consistency=Level.SESSION)
        seconds = limits.login_seconds
        if admission is self._reserve.admission:
            seconds = min(seconds, LOGIN_SECONDS)
        try:
            with trio.fail_after(seconds):
                await self._count_by_origin(client, admission)
                async with admission.turn(client.address):
                    access = LoginAccess(backends, limits)
                    logged_in = await relay_login(
                        packets,
                        backends,
                        client.origin,
                        self._tls and replace(self._tls, required=self.settings.require_tls),
                        client.id,
                        recent_accounts=self._recent_accounts,
                        pool=self._worker.pool,
                        is_local=access.is_local,
                        take_place=functools.partial(self._take_place, client, backends, access),
                    )
                    return msgspec.structs.replace(logged_in, is_unconfirmed=access.is_unconfirmed)
        except LoginRefused as refused:
            audit_trail.login_refused(client.origin.user, client.origin.proxy_header, refused.errno)
        except TooManyConnections:
            self.statistics.refused_connections += 1
            await _turn_away(client, sequence=None)
            return None
        except (ProxyError, RemoteProtocolError) as error:
            await _tell(client, error.errno, error.sqlstate, str(error))
        except ServerError as error:
            await _tell(client, error.errno, error.sqlstate, error.message)
        except trio.TooSlowError:
            if client.id in self._reserve.candidates:
                self.statistics.refused_connections += 1
                await _turn_away(client, sequence=None)
                return None
            message = (
                f"The login did not finish within {seconds:g} s: the client was slow, too many others were "
                "logging in, or no MariaDB could be reached. See `wolfscale status`, then try again"
            )
            await _tell(client, Errno.HANDSHAKE_ERROR, "08S01", message)
        except ConnectionLost:
            pass
        self.statistics.log_ins_failed += 1
        return None

    async def _count_by_origin(self, client: Client, admission: Admission) -> None:
        """Count a login for the address in its PROXY header, so that one client cannot lock out the rest."""
        await client.origin.read_before_greeting(client.packets)
        if (address := client.origin.address) != client.address:
            if not admission.arrive(address):
                raise TooManyConnections
            admission.leave(client.address)
            client.address = address


async def _turn_away(client: Client, sequence: int | None = 0) -> None:
    try:
        await _tell(client, Errno.CON_COUNT_ERROR, "08004", "Too many connections", sequence=sequence)
    finally:
        await client.packets.aclose_forcefully()


async def _tell(
    client: Client, errno: int, sqlstate: str, message: str, *, sequence: int | None = None
) -> None:
    """Record a refused login, send the client its error if it still listens, and shut down sending."""
    audit_trail.login_refused(client.origin.user, client.origin.proxy_header, errno)
    packets = client.packets
    with contextlib.suppress(ConnectionLost), trio.move_on_after(2):
        await packets.write(build_error(errno, sqlstate, message), sequence=sequence)
        if isinstance(packets.stream, NonblockingStream):
            with contextlib.suppress(trio.BrokenResourceError, trio.ClosedResourceError):
                await packets.stream.send_eof()
