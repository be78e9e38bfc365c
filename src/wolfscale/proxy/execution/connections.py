"""A session has backend connections to the local server, the leader and a chosen node, opened on demand."""

import contextlib
import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import Enum, auto

import msgspec
import trio
from msgspec.structs import replace

from wolfscale.host.net.dead_peers import end_if_unresponsive
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.proxy.backend.connection import ROLLBACK, BackendConnection
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.backend.login import log_in
from wolfscale.proxy.backend.pool import ConnectionPool
from wolfscale.proxy.cluster.backends import Backends, IsLocal
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.errors import (
    ConnectionKilled,
    LeaderFull,
    LoginNotRepeatable,
    NoLeader,
    ProxyError,
    SessionLost,
    TransactionLost,
)
from wolfscale.proxy.execution.leader_opening import LeaderOpening
from wolfscale.proxy.execution.programs import Programs
from wolfscale.proxy.execution.restored_settings import restore_settings
from wolfscale.proxy.execution.waits import RECEIVING, LeaderWait, Waits
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal
from wolfscale.proxy.state.transaction.states import Begun
from wolfscale.proxy.statistics import Statistics

LOGIN_REFUSED = frozenset(
    {
        Errno.DBACCESS_DENIED_ERROR,
        Errno.ACCESS_DENIED_ERROR,
        Errno.HOST_NOT_PRIVILEGED,
        Errno.ACCESS_DENIED_NO_PASSWORD_ERROR,
        Errno.ACCOUNT_HAS_BEEN_LOCKED,
    }
)
"""These errors reject credentials that were valid before, so retrying the login would fail as well."""
RESEND_SECONDS = 1.0
"""A statement that a read-only leader has refused is sent again after this long, unless the view changes."""


class Phase(Enum):
    """A session is open until one of the later phases ends it."""

    OPEN = auto()
    OUTDATED = auto()
    """After new settings or a KILL QUERY, the session's task runs all commands until a transaction ends."""
    FINISHING = auto()
    """The proxy is stopping: the session goes on, so that its application can finish a request."""
    DRAINING = auto()
    """The time for that is over: the session may finish its transaction, and begins nothing else."""
    STOPPED = auto()
    """The drain is over: the session's statement is interrupted, and it begins no other."""
    RELEASED = auto()
    """The session's last statement has ended it, as COMMIT RELEASE does."""
    KILLED = auto()
    """The session was killed or its client has left, so its statement must not be retried elsewhere."""


class ChosenNode(msgspec.Struct, frozen=True, kw_only=True):
    """A session keeps its connection to the node that `wolfscale_node` named last.

    Attributes:
        asked: the value of `wolfscale_node`.
        name: the node's name.
        address: the node's peer address; "" for the proxy's own node.
        connection: the read-only connection to the node's server.
    """

    asked: str
    name: str
    address: str
    connection: BackendConnection


class Connections:
    """This class opens, keeps and closes the backend connections of one session.

    Attributes:
        reader: the read-only connection to the local MariaDB, or None.
        writer: the connection to the leader's MariaDB, valid for one term, or None.
        chosen: the chosen node with its connection, or None.
        user_name: the name with which the client has logged in.
        phase: whether the session is open, or why it is ending.
        reusable: whether a reset undoes all that the session did, so that its connections may be pooled.
        passing_on: whether a command that cannot be resent is being streamed to the leader or runs there.
        waits: the session's current wait, which a KILL can interrupt.
        backends: the session's access to the servers and the node.
        programs: the means to find out which state the session's statements use.
        on_moved: called when the session's reads move to another server.
    """

    def __init__(
        self,
        first: BackendConnection,
        *,
        backends: Backends,
        credentials: Credentials,
        journal: SettingsJournal,
        facts: RoutingFacts,
        limits: SessionLimits,
        statistics: Statistics,
        pool: ConnectionPool,
    ) -> None:
        self.reader = None if first.leader else first
        self.writer = first if first.leader else None
        self.chosen: ChosenNode | None = None
        self.credentials, self.user_name = credentials, credentials.response.user_name
        self.phase = Phase.OPEN
        self.reusable = True
        self.passing_on = False
        self.waits = Waits()
        self.backends = backends
        self.on_moved: Callable[[], None] = lambda: None
        self._refused_locally = False
        self._journal = journal
        self._facts = facts
        self._transaction = facts.transaction
        self._limits = limits
        self._statistics = statistics
        self.programs = Programs(backends, journal.hidden, limits)
        self._opening = LeaderOpening(backends, journal, facts, limits, pool, self.programs)

    @property
    def any(self) -> BackendConnection | None:
        """Return the leader connection if it is open and of the current term, otherwise the local one."""
        return self.writer if self.has_writer else self.reader

    @property
    def has_writer(self) -> bool:
        """Return whether the session has an open connection to the leader of the current term."""
        writer = self.writer
        return writer is not None and not writer.closed and writer.term == self.backends.views.current.term

    @property
    def held(self) -> list[BackendConnection]:
        """Return all connections that the session has, the leader's first; some may be closed."""
        held = [connection for connection in (self.writer, self.reader) if connection is not None]
        return held if self.chosen is None else [*held, self.chosen.connection]

    def check_alive(self) -> None:
        """Raise an error if the session has been killed.

        Raises:
            ConnectionKilled: another session has killed this one.
        """
        if self.phase is Phase.KILLED:
            raise ConnectionKilled

    async def reselect_reader(self) -> bool:
        """Select another server for reads if the current one does not serve them or is overloaded.

        Returns:
            Whether the server has changed.
        """
        serves = self.backends.views.current.database_ready
        if self._transaction.is_read_only or (serves and not self.credentials.reopens):
            return False
        if not self.backends.reselect_reader():
            return False
        self._refused_locally = False
        self.on_moved()
        await self._drop_reader()
        return True

    def reject_reader(self) -> bool:
        """Select another server for reads after the current one failed; return False if there is none."""
        if not self.backends.reject_reader():
            return False
        self.on_moved()
        return True

    async def has_replica(self) -> bool:
        """Select the server for reads, and return whether it is a replica that the session may use."""
        self.check_alive()
        await self.reselect_reader()
        view = self.backends.views.current
        return not (view.is_leader and view.writable) and self.may_read

    async def local(self, is_local: IsLocal) -> BackendConnection | None:
        """Return the connection for a local read, or None if none is available or this node is the leader.

        Args:
            is_local: the decision for the connection's login, and for the settings that it lacks.
        """
        if not await self.has_replica():
            return None
        reader = self.reader
        if reader is not None and not reader.closed:
            return reader if await self.may_restore_settings(reader, is_local) else None
        await self._drop_reader()
        return await self._open_local(is_local)

    async def may_restore_settings(self, connection: BackendConnection, is_local: IsLocal) -> bool:
        """Return whether a connection's server is fresh enough for the settings that the connection lacks."""
        return (
            connection is not self.reader
            or not self._journal.checks_access_on(connection)
            or await is_local()
        )

    @property
    def may_read(self) -> bool:
        """Return whether the local connection is usable, or may be opened."""
        if self.credentials.leader_only:
            return False
        reader = self.reader
        if reader is not None and not reader.closed:
            return not reader.sandboxed
        return self.credentials.reopens and not self._refused_locally

    async def _open_local(self, is_local: IsLocal) -> BackendConnection | None:
        """Open the local connection; if there are several servers, try them until one accepts the login."""
        backends = self.backends
        until = trio.current_time() + self._limits.open_seconds
        while backends.views.current.database_ready and await is_local():
            view = backends.views.current
            try:
                with self.waits.interruptible("Connecting to the local server"), trio.fail_at(until):
                    stream = await backends.open_local(self.credentials.proxy_header)
                    self.reader = await log_in(stream, self.credentials, leader=False, term=view.term)
                return self.reader
            except (OSError, trio.TooSlowError, ConnectionLost, ServerError, RemoteProtocolError) as error:
                self._statistics.local_failures += 1
                if trio.current_time() < until and self.reject_reader():
                    continue
                self._refused_locally = isinstance(error, ServerError) and error.errno in LOGIN_REFUSED
                return None
        return None

    async def leader(
        self, *, rollback: bool = False, read: LeaderWait | None = None, pipelined: bool = False
    ) -> BackendConnection:
        """Return the session's connection to the leader, opening one if necessary.

        Args:
            rollback: whether the statement is a ROLLBACK, for which a lost transaction is not an error.
            read: the way to wait for a leader if the statement is a read that a replica may also run.
            pipelined: see `LeaderOpening.open_in`.

        Raises:
            ReplicaAvailable: a replica can run the read now.
            NoLeader: no leader became writable within the timeout, or none has been reachable for that long.
            LeaderFull: the leader's MariaDB was at its connection limit until the timeout.
            TransactionLost: the leader changed while a transaction was open.
            SessionLost: state that cannot be restored was lost with the old connection.
            LoginNotRepeatable: the proxy cannot repeat the login, so only the client could reconnect.
            ServerError: the new leader rejects the session's user or settings.
        """
        self.check_alive()
        view = self.backends.views.current
        writer = self.writer
        if writer is not None:
            if writer.term == view.term and writer.is_alive():
                if view.writable or self._transaction.state.is_pinned:
                    return writer
            else:
                await self._give_up_writer(rollback=rollback)
        elif lost := self._journal.lost_with_leader():
            # The connection broke during a statement, and the client only got the error for that statement.
            raise SessionLost(lost)
        elif self._transaction.state.is_pinned:
            await self._give_up_writer(rollback=rollback)
        if not self.credentials.reopens:
            raise LoginNotRepeatable
        try:
            with self.waits.interruptible("Waiting for a leader"):
                return await self._open_leader(rollback=rollback, read=read, pipelined=pipelined)
        except ServerError as error:
            if error.errno not in LOGIN_REFUSED:
                raise
            # The password or the account was changed, perhaps by this session, so the session cannot go on.
            message = f"{error.message}: the account has changed since this session logged in; connect again"
            raise ProxyError(error.errno, error.sqlstate, message, fatal=True) from error

    async def wait_for_successor(self) -> None:
        """Wait until the current leader has finished or abandoned its leadership transfer."""
        views, timeout = self.backends.views, self._limits.leader_seconds
        with self.waits.interruptible("Waiting for a leader"), trio.move_on_after(timeout):
            await views.changes.wait_until(lambda: not views.current.ending)

    async def wait_for_switchover(self) -> None:
        """Wait until the leader has prepared or abandoned its switchover, which it does in bounded time."""
        views = self.backends.views
        with self.waits.interruptible("Waiting for a leader"):
            await views.changes.wait_until(lambda: not views.current.alters_wait)

    async def wait_after_refusal(self, term: int, refused_at: float) -> float:
        """Wait until a statement that the read-only leader of a term has refused should be sent again.

        The view does not always show the refusal's cause: a leader whose switchover fails takes writes again
        in the same term, and a busy proxy may hear of both changes at once. So the wait is short.

        Args:
            term: the view's term before the statement was sent.
            refused_at: the last result for this statement, or infinity.

        Returns:
            The time of the first refusal that no view has explained, or infinity.

        Raises:
            NoLeader: the leader has refused the statement for the whole timeout.
        """
        views, refused_at = self.backends.views, min(refused_at, trio.current_time())
        if trio.current_time() - refused_at >= self._limits.leader_seconds:
            raise NoLeader(self._limits.leader_seconds, "the leader's MariaDB is read-only")
        with self.waits.interruptible("Waiting for a leader"), trio.move_on_after(RESEND_SECONDS):
            await views.changes.wait_until(lambda: views.current.term != term or not views.current.writable)
            return math.inf
        return refused_at

    async def _open_leader(
        self, *, rollback: bool, read: LeaderWait | None, pipelined: bool
    ) -> BackendConnection:
        failure, full = "", False
        until = trio.current_time() + self._limits.leader_seconds if read is None else read.until
        with trio.move_on_at(until) as scope:
            while True:
                if read is not None:
                    await read.until_writable()
                views = self.backends.views
                await views.changes.wait_until(
                    lambda seen=views: seen.current.writable or seen.current.cut_off  # type: ignore[misc]
                )
                view = views.current
                if view.cut_off:
                    failure, full = "this node is cut off from the other members", False
                    break
                if self.writer is not None and self.writer.term == view.term and self.writer.is_alive():
                    return self.writer
                # During the wait the leader changed or the connection broke, so its state is lost.
                if self.writer is not None:
                    await self._give_up_writer(rollback=rollback)
                if not self._journal.hidden.is_known:
                    if view.replaying and read is None and self._transaction.record is None:
                        # Replays need definitions too, and must not queue behind this session for them.
                        await views.changes.wait()
                    else:
                        await self._opening.carry_over()
                    continue
                try:
                    self.writer = await self._opening.open_in(
                        view, self.credentials, None if read else scope, pipelined=pipelined
                    )
                    self._statistics.leader_connections += 1
                    return self.writer
                except (OSError, trio.TooSlowError, ConnectionLost, RemoteProtocolError) as error:
                    failure, full = str(error), False
                except ServerError as error:
                    full = error.errno == Errno.CON_COUNT_ERROR
                    if not full:
                        raise
                # The node may be down before the view shows it, so retry shortly or when the term changes.
                with trio.move_on_after(0.2):
                    await views.changes.wait_until(
                        lambda views=views, term=view.term: views.current.term != term  # type: ignore[misc]
                    )
        if full:
            raise LeaderFull(self._limits.leader_seconds)
        raise NoLeader(self._limits.leader_seconds, failure, leads=self.backends.views.current.writable)

    async def ask_leader(self, *queries: bytes) -> list[tuple[bytes | None, ...]]:
        """Run the proxy's own queries on the session's leader connection, and return the rows of the last.

        Raises:
            ProxyError: see `leader`.
            ServerError: a query fails.
        """
        while True:
            writer = await self.leader()
            try:
                await self.bring_up_to_date(writer)
                return await writer.run([bytes((Command.QUERY,)) + query for query in queries])
            except ConnectionLost:
                self.mark_broken()

    async def bring_up_to_date(self, connection: BackendConnection) -> None:
        """Restore on a connection the settings that the session has made since it last used the
        connection.
        """
        await restore_settings(connection, self._journal, self._facts)

    async def _give_up_writer(self, *, rollback: bool) -> None:
        """Close a broken or outdated leader connection, and raise an error if session state was lost."""
        await self.drop_writer()
        lost = self._journal.lost_with_leader()
        if not lost and isinstance(self._transaction.state, Begun):
            return  # nothing has run in the transaction, so it restarts on the next connection
        rolled_back = await self.lose_transaction()
        if lost:
            raise SessionLost(lost)
        if rolled_back and not rollback:
            raise TransactionLost
        if rolled_back:
            self._transaction.reset()

    async def lose_transaction(self) -> bool:
        """Close the leader connection, and return whether that has ended a transaction."""
        is_lost = self._transaction.on_lost()
        await self.drop_writer()
        await self.end_local_part()
        return is_lost

    async def end_local_part(self) -> None:
        """Roll back what the local connection has open, unless it is part of the session's transaction."""
        reader = self.reader
        if reader is not None and reader.in_transaction and not self._transaction.state.on_replica:
            await self.roll_back_on(reader)

    async def roll_back_on(self, connection: BackendConnection) -> None:
        """Roll back a connection's transaction, if need be by closing the connection."""
        is_current = not connection.leader or connection.term == self.backends.views.current.term
        if is_current and connection.is_alive():
            with contextlib.suppress(ConnectionLost, ServerError):
                await connection.run((ROLLBACK,))
                return
        await self.drop(connection)  # an XA transaction rejects ROLLBACK

    @contextmanager
    def receiving(self) -> Iterator[None]:
        """Enclose the streaming of a command from the client to the leader, so that a KILL can abort it.

        Aborting also closes the leader connection, which has received part of the command. If that would lose
        other session state, the command is received in full and interrupted once the leader runs it.

        Raises:
            QueryInterrupted: KILL QUERY aborted the command.
            ConnectionKilled: KILL CONNECTION aborted the command.
        """
        keeps = (
            self._transaction.state.is_pinned
            or self._transaction.characteristics
            or self._journal.lost_with_leader()
        )
        with self.waits.named(RECEIVING) if keeps else self.waits.interruptible(RECEIVING):
            yield

    async def check_whole(self) -> None:
        """Ping the leader's MariaDB if it holds session state, to check that the state still exists.

        Raises:
            SessionLost: the state was lost with the connection.
        """
        lost = self._journal.lost_with_leader() or (
            "open transaction" if self._transaction.state.dies_with_connection else ""
        )
        if not lost:
            return
        writer = self.writer
        if writer is not None and writer.term == self.backends.views.current.term and writer.is_alive():
            with contextlib.suppress(ConnectionLost):
                await writer.run((bytes((Command.PING,)),))
                return
        raise SessionLost(lost)

    async def roll_back(self) -> None:
        """Roll back the open transaction on both servers, if it has run statements."""
        state = self._transaction.state
        if state.dies_with_connection or state.on_replica:
            self._transaction.reset()
            if state.on_leader and self.writer is not None:
                await self.roll_back_on(self.writer)
            await self.end_local_part()

    async def drop_writer(self) -> None:
        """Close the leader connection."""
        writer, self.writer = self.writer, None
        if writer is not None:
            await writer.abort()

    async def drop_pending_login(self) -> None:
        """Close the leader connection if its login is pending, since that expects a command at once."""
        if self.writer is not None and self.writer.is_pending:
            await self.drop_writer()

    def mark_broken(self) -> None:
        """Mark the leader connection as broken; its next use reports what was lost with it."""
        if self.writer is not None:
            self.writer.closed = True

    async def _drop_reader(self) -> None:
        reader, self.reader = self.reader, None
        if reader is not None:
            await reader.abort()

    async def drop_chosen(self) -> None:
        """Close the connection to the chosen node."""
        chosen, self.chosen = self.chosen, None
        if chosen is not None:
            await chosen.connection.quit()

    async def drop(self, connection: BackendConnection) -> None:
        """Close the given connection, whether it is the local or the leader connection."""
        if connection is self.writer:
            await self.drop_writer()
        elif connection is self.reader:
            await self._drop_reader()
        else:
            await connection.abort()

    async def keep_only(self, connection: BackendConnection, credentials: Credentials) -> None:
        """Continue the session as another user on this connection, and close the other connections."""
        await self.drop_chosen()
        if connection is not self.reader:
            await self._drop_reader()
        if connection is not self.writer:
            await self.drop_writer()
        self.credentials, self.user_name = credentials, credentials.response.user_name
        self._refused_locally = False

    async def take_option(self, payload: bytes, done: BackendConnection) -> None:
        """Apply a COM_SET_OPTION to all of the session's connections, including future ones.

        The option is not in the settings journal, since a server keeps it across COM_RESET_CONNECTION and
        COM_CHANGE_USER.

        Args:
            payload: the COM_SET_OPTION command.
            done: the connection that has already executed the command.
        """
        response, several = self.credentials.response, Capability.MULTI_STATEMENTS
        # 0 turns multi-statements on and 1 turns them off; MariaDB treats a missing value as 0.
        capabilities = response.capabilities & ~several | (0 if payload[1:2] == b"\1" else several)
        self.credentials = replace(self.credentials, response=replace(response, capabilities=capabilities))
        for connection in self.held:
            if connection is not done:
                with contextlib.suppress(ConnectionLost):
                    await connection.run((payload,))

    def give_up_opening(self) -> None:
        """Cancel a connection attempt after a leader change, since the old leader may never respond."""
        self._opening.give_up()

    async def fence(self, term: int) -> None:
        """Abort a leader connection from an earlier term, so that nothing waits for its response."""
        if self.writer is not None and self.writer.term < term:
            await self.writer.abort()

    def end_unresponsive(self) -> None:
        """End the session's connections to machines that have stopped responding."""
        for connection in self.held:
            if isinstance(connection.packets.stream, NonblockingStream):
                end_if_unresponsive(connection.packets.stream)

    async def cut_local(self) -> None:
        """Abort the local connection, which rolls back the transaction that is open on it."""
        if self.reader is not None:
            await self.reader.abort()

    async def release(self) -> None:
        """Close both connections of an idle session until it needs them again; they must hold no state."""
        held = len(self.held)
        await self.aclose()
        self.writer = self.reader = None
        self._statistics.released_connections += held

    async def aclose(self, *, to_pool: bool = False) -> None:
        """Close both connections, with COM_QUIT if they are alive.

        Args:
            to_pool: whether to pool the connections for other sessions if they hold no state.
        """
        await self.drop_chosen()
        to_pool = to_pool and self.reusable
        for connection in (self.writer, self.reader):
            if connection is not None and not (
                to_pool and await self._opening.leave(connection, self.credentials)
            ):
                await connection.quit()
