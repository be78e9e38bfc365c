"""A session's two connections: the local one for reads, and the leader's, opened when it is first needed."""

import contextlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import Enum, auto

import trio
from msgspec.structs import replace

from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.net.dead_peers import end_if_silent
from wolfscale.net.streams import NonblockingStream
from wolfscale.proxy.backend.connection import ROLLBACK, BackendConnection
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.backend.login import log_in
from wolfscale.proxy.backend.pool import ConnectionPool
from wolfscale.proxy.cluster.backends import Backends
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
from wolfscale.proxy.execution.settings_replay import replay_settings
from wolfscale.proxy.execution.waits import RECEIVING, LeaderWait, Waits
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal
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
"""What a server says to credentials that have been good before; further attempts would be refused as well."""


class Phase(Enum):
    """A session is open until one of the other phases ends it."""

    OPEN = auto()
    DRAINING = auto()
    """The proxy is stopping: the session may finish its transaction, and begins nothing else."""
    RELEASED = auto()
    """Its last statement has ended the session, as COMMIT RELEASE does."""
    KILLED = auto()
    """Another session has killed it: what it runs must not be begun again elsewhere."""


class Connections:
    """Opens, keeps and gives up a session's connections.

    Attributes:
        reader: to the local MariaDB, read-only; None while there is none.
        writer: to the leader's of one term; None while there is none.
        phase: whether the session is open, or why it ends.
        reusable: the session has done only what a reset is known to undo, so its connections may be pooled.
        passing_on: a command is on its way to the leader, or runs there, that cannot be sent again.
        waits: what the session waits for.
        backends: where the servers are.
        on_moved: called when reads go to another server from now on.
        failed_replicas: how many servers for reads were lost with what they ran.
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
        self.credentials = credentials
        self.phase = Phase.OPEN
        self.reusable = True
        self.passing_on = False
        self.failed_replicas = 0
        self.waits = Waits()
        self.backends = backends
        self.on_moved: Callable[[], None] = lambda: None
        self._refused_locally = False
        self._journal = journal
        self._facts = facts
        self._limits = limits
        self._statistics = statistics
        self._opening = LeaderOpening(backends, journal, facts, limits, pool)

    @property
    def any(self) -> BackendConnection | None:
        """The leader's connection if it is open and of this term, else the local one."""
        writer = self.writer
        if writer is not None and not writer.closed and writer.term == self.backends.views.current.term:
            return writer
        return self.reader

    def check_alive(self) -> None:
        """Raise if the session is being ended.

        Raises:
            ConnectionKilled: it is.
        """
        if self.phase is Phase.KILLED:
            raise ConnectionKilled

    async def reselect_reader(self) -> bool:
        """Have another server chosen for reads if the present one does not serve them or is crowded.

        Returns:
            Whether it is another one.
        """
        serves = self.backends.views.current.database_ready
        if self._facts.local_transaction or (serves and not self.credentials.reopens):
            return False
        if not self.backends.reselect_reader():
            return False
        self._refused_locally = False
        self.on_moved()
        await self._drop_reader()
        return True

    def reject_reader(self) -> bool:
        """Have another server chosen for reads since the present one has failed; false: there is none."""
        if not self.backends.reject_reader():
            return False
        self.on_moved()
        return True

    async def local(self) -> BackendConnection | None:
        """The connection for a local read; None if there is none, or if this node leads."""
        self.check_alive()
        await self.reselect_reader()
        view = self.backends.views.current
        if view.is_leader and view.writable:
            return None
        if not self.may_read:
            return None
        reader = self.reader
        if reader is not None and not reader.closed:
            return reader
        await self._drop_reader()
        return await self._open_local()

    @property
    def may_read(self) -> bool:
        """Whether the local connection can be used, or opened if its server lets it."""
        if self.credentials.leader_only:
            return False
        reader = self.reader
        if reader is not None and not reader.closed:
            return not reader.sandboxed
        return self.credentials.reopens and not self._refused_locally

    async def _open_local(self) -> BackendConnection | None:
        """Open the local connection, where there are several servers to choose from at one that answers."""
        backends = self.backends
        until = trio.current_time() + self._limits.open_seconds
        while (view := backends.views.current).database_ready:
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
        """The leader's connection, up to date with the session's state.

        Args:
            rollback: the statement is a ROLLBACK, which is what the loss of a transaction comes to.
            read: how to wait for a leader with a read that another server may answer.
            pipelined: see `LeaderOpening.open_in`.

        Raises:
            ReplicaAvailable: one can now.
            NoLeader: none became writable within the bound, or none has been in reach for so long.
            LeaderFull: its MariaDB had no room for another connection all the time.
            TransactionLost: the leader changed under an open transaction.
            SessionLost: it took with it what cannot be restored.
            LoginNotRepeatable: only the client could open another connection.
            ServerError: the new leader refuses the session's user or settings.
        """
        self.check_alive()
        view = self.backends.views.current
        writer = self.writer
        if writer is not None:
            if writer.term == view.term and writer.is_alive():
                if view.writable or self._facts.is_pinned_by_transaction:
                    return writer
            else:
                await self._give_up_writer(rollback=rollback)
        elif lost := self._journal.lost_with_leader():
            # It broke under a statement, whose client was told of that only.
            raise SessionLost(lost)
        if not self.credentials.reopens:
            raise LoginNotRepeatable
        try:
            with self.waits.interruptible("Waiting for a leader"):
                return await self._open_leader(rollback=rollback, read=read, pipelined=pipelined)
        except ServerError as error:
            if error.errno not in LOGIN_REFUSED:
                raise
            # The password was changed, perhaps by this very session, or the account: as good as gone.
            message = f"{error.message}: the account has changed since this session logged in; connect again"
            raise ProxyError(error.errno, error.sqlstate, message, fatal=True) from error

    async def wait_for_successor(self) -> None:
        """Wait until the present leader, which is about to hand over, takes no more statements."""
        views, patience = self.backends.views, self._limits.leader_seconds
        with self.waits.interruptible("Waiting for a leader"), trio.move_on_after(patience):
            await views.changes.wait_until(lambda: not views.current.ending)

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
                    failure, full = "this node is cut off", False
                    break
                if self.writer is not None and self.writer.term == view.term and self.writer.is_alive():
                    return self.writer
                # While this waited, the leader changed or the connection broke: what lived on it is gone.
                if self.writer is not None:
                    await self._give_up_writer(rollback=rollback)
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
                # The node may be gone before the view says so: try again soon, or when it does.
                with trio.move_on_after(0.2):
                    await views.changes.wait_until(
                        lambda views=views, term=view.term: views.current.term != term  # type: ignore[misc]
                    )
        if full:
            raise LeaderFull(self._limits.leader_seconds)
        raise NoLeader(self._limits.leader_seconds, failure, leads=self.backends.views.current.writable)

    async def bring_up_to_date(self, connection: BackendConnection) -> None:
        """Tell a connection what the session has set since it was last used, as `replay_settings` does."""
        await replay_settings(connection, self._journal, self._facts)

    async def _give_up_writer(self, *, rollback: bool) -> None:
        """The leader's connection is of an old term or broken: say what went with it."""
        await self.drop_writer()
        lost = self._journal.lost_with_leader()
        if not lost and self._facts.begin_to_repeat:
            return  # nothing has run in it: it begins on the next connection instead
        rolled_back = self._facts.lose_transaction()
        if lost:
            raise SessionLost(lost)
        if rolled_back and not rollback:
            self._statistics.transactions_lost += 1
            raise TransactionLost

    @contextmanager
    def receiving(self) -> Iterator[None]:
        """What is done inside passes a command on to the leader as it comes from the client.

        A KILL gives it up, and with it the leader's connection, which has got a part. Where that would take
        more of the session than the command, it is received whole, and interrupted when the leader runs it.

        Raises:
            QueryInterrupted: it was given up.
            ConnectionKilled: likewise.
        """
        keeps = (
            self._facts.is_pinned_by_transaction
            or self._facts.next_transaction
            or self._journal.lost_with_leader()
        )
        with self.waits.named(RECEIVING) if keeps else self.waits.interruptible(RECEIVING):
            yield

    async def check_whole(self) -> None:
        """Ask the leader's server for what lives on it of the session, if anything does.

        Raises:
            SessionLost: it is gone.
        """
        lost = self._journal.lost_with_leader() or (
            "open transaction" if self._facts.dies_with_connection else ""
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
        """End a transaction that has run something on the leader, if one is open."""
        if not self._facts.dies_with_connection:
            return
        self._facts.lose_transaction()
        writer = self.writer
        if writer is not None and writer.term == self.backends.views.current.term and writer.is_alive():
            with contextlib.suppress(ConnectionLost, ServerError):
                await writer.run((ROLLBACK,))
                return
        await self.drop_writer()  # an XA transaction takes no ROLLBACK

    async def drop_writer(self) -> None:
        """Close the leader's connection."""
        writer, self.writer = self.writer, None
        if writer is not None:
            self._opening.remember_insert_ids(writer)
            await writer.abort()

    def forget_insert_id(self) -> None:
        """The session begins anew: LAST_INSERT_ID() is 0."""
        self._opening.last_insert_id = self._opening.given_insert_id = 0
        if self.writer is not None:
            self.writer.last_insert_id = 0
            self.writer.given_insert_id = 0, ""

    def mark_broken(self) -> None:
        """The leader's connection broke; its next use says what went with it."""
        if self.writer is not None:
            self.writer.closed = True

    async def _drop_reader(self) -> None:
        reader, self.reader = self.reader, None
        if reader is not None:
            await reader.abort()

    async def drop(self, connection: BackendConnection) -> None:
        """Close one of the two."""
        if connection is self.writer:
            await self.drop_writer()
        elif connection is self.reader:
            await self._drop_reader()
        else:
            await connection.abort()

    async def keep_only(self, connection: BackendConnection, credentials: Credentials) -> None:
        """The session goes on as another user, on this connection; the other is closed."""
        if connection is not self.reader:
            await self._drop_reader()
        if connection is not self.writer:
            await self.drop_writer()
        self.credentials = credentials
        self._refused_locally = False

    async def take_option(self, payload: bytes, done: BackendConnection) -> None:
        """Have all connections, also those to come, take what COM_SET_OPTION says.

        It is no entry of the journal, since a server keeps it over COM_RESET_CONNECTION and COM_CHANGE_USER.

        Args:
            payload: the command.
            done: the connection that has taken it.
        """
        response, several = self.credentials.response, Capability.MULTI_STATEMENTS
        # 0 switches them on, 1 off, and MariaDB takes nothing for 0.
        capabilities = response.capabilities & ~several | (0 if payload[1:2] == b"\1" else several)
        self.credentials = replace(self.credentials, response=replace(response, capabilities=capabilities))
        for connection in (self.reader, self.writer):
            if connection is not None and connection is not done:
                with contextlib.suppress(ConnectionLost):
                    await connection.run((payload,))

    def give_up_opening(self) -> None:
        """The leader has changed: the old one, if it is being waited for, may never answer."""
        self._opening.give_up()

    async def fence(self, term: int) -> None:
        """Cut a leader's connection of a term before this one, so that nobody waits for its answer."""
        if self.writer is not None and self.writer.term < term:
            await self.writer.abort()

    def end_silent(self) -> None:
        """End those to a machine that has fallen silent."""
        for connection in (self.writer, self.reader):
            if connection is not None and isinstance(connection.packets.stream, NonblockingStream):
                end_if_silent(connection.packets.stream)

    async def cut_local(self) -> None:
        """Cut the local connection, and with it the transaction that is open on it."""
        if self.reader is not None:
            await self.reader.abort()

    async def release(self, last_insert_id: int) -> None:
        """Close both until they are needed again, since nothing lives on them.

        Args:
            last_insert_id: what LAST_INSERT_ID() is on the leader's; 0: nothing worth telling.
        """
        self._opening.last_insert_id = last_insert_id or self._opening.last_insert_id
        held = (self.writer is not None) + (self.reader is not None)
        await self.aclose()
        self.writer = self.reader = None
        self._statistics.released_connections += held

    async def aclose(self, *, spare: bool = False) -> None:
        """Close both, politely if they live.

        Args:
            spare: other sessions may have them, if nothing lives on them.
        """
        spare = spare and self.reusable
        for connection in (self.writer, self.reader):
            if connection is not None and not (
                spare and await self._opening.leave(connection, self.credentials)
            ):
                await connection.quit()
