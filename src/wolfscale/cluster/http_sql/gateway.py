"""A proxy worker's gateway opens the sessions of the data API, and keeps those that hold no state."""

import functools
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import trio

from wolfscale.api.data.gateway import NoLeaderError, Purpose, StatementSummary
from wolfscale.cluster.http_sql.calls import DataOptions
from wolfscale.cluster.http_sql.sessions import ProxySession
from wolfscale.cluster.http_sql.summary import summarize
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.client import DEFAULT_CAPABILITIES, Connection
from wolfscale.mysql.constants import Capability
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.mysql.literals import identifier
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.listener import Listener
from wolfscale.proxy.rules.apart import apart
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES
from wolfscale.proxy.sql.digest_text import digest_text

MAX_SESSIONS = 8
"""So many requests write at a time, and so many read: slow reads never keep writes waiting."""
KEPT_SECONDS = 5.0
"""A session serves further requests for at most so long, since only a new one gets new global settings."""
MAX_PACKET_BYTES = 32 << 20
"""A response packet, and so a single value, may be at most this long."""
RETRY_SECONDS = 0.05
LOGIN_SECONDS = 3.0
"""A login gets at least this long, however briefly a request would wait for a leader."""
LOCK_SECONDS = 10

# The server marks JSON and UUID columns only for clients that identify as MariaDB clients.
_CAPABILITIES = int(DEFAULT_CAPABILITIES) & ~int(Capability.MYSQL) | int(Capability.MARIADB_EXTENDED_METADATA)
_SESSION = (
    "SET SESSION sql_mode='STRICT_ALL_TABLES,ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION', "
    "character_set_client=utf8mb4, character_set_results=utf8mb4, collation_connection=utf8mb4_general_ci, "
    "time_zone='+00:00', foreign_key_checks=1, unique_checks=1, sql_select_limit=DEFAULT, "
    f"lock_wait_timeout={LOCK_SECONDS}, innodb_lock_wait_timeout={LOCK_SECONDS}"
)
_NOT_READY = frozenset(
    {
        *(Errno.ACCESS_DENIED_ERROR, Errno.SERVER_SHUTDOWN, Errno.QUERY_INTERRUPTED),
        *(Errno.CONNECTION_KILLED, Errno.OPTION_PREVENTS_STATEMENT, Errno.HANDSHAKE_ERROR),
    }
)
"""A login fails with these errors while no server is ready, or while the server lacks the API account.

The cluster's first primary creates that account right after its promotion.
"""
_summarize_short = functools.lru_cache(maxsize=256)(summarize)


class Gateway:
    """This `SqlGateway` works while its listener serves.

    Args:
        nursery: runs the ends of sessions, which no request waits for.
    """

    def __init__(
        self, listener: Listener, backends: Backends, options: DataOptions, nursery: trio.Nursery
    ) -> None:
        self.default_database = options.default_database
        self._listener = listener
        self._backends = backends
        self._options = options
        self._nursery = nursery
        self._idle: list[ProxySession] = []
        self._writing, self._reading = trio.Semaphore(MAX_SESSIONS), trio.Semaphore(MAX_SESSIONS)

    @property
    def write_wait_seconds(self) -> float:
        """Return how long a statement waits for a leader."""
        return self._listener.settings.write_wait_ms / 1000

    def without_values(self, sql: str) -> str:
        """Return a statement's digest text, which has neither literals nor comments."""
        lexed = tokenize(sql[:MAX_WHOLE_BYTES], LexerMode())
        return digest_text(lexed, is_whole=len(sql) <= MAX_WHOLE_BYTES, is_decoded=True).text

    async def summarize(self, sql: str) -> StatementSummary:
        """Return the summary of some SQL."""
        if len(sql) <= MAX_WHOLE_BYTES:
            return _summarize_short(sql)
        return await apart(sql.encode(), functools.partial(summarize, sql))

    async def apart[T](self, text: bytes, work: Callable[[], T]) -> T:
        """Return the result of some work on a text, which a thread does if the text is long."""
        return await apart(text, work)

    async def take_ids(self, count: int) -> list[int]:
        """Return new ids from the node."""
        return await self._backends.node.take_ids(count)

    @asynccontextmanager
    async def session(self, purpose: Purpose, *, new: bool) -> AsyncIterator[ProxySession]:
        """Lend out a session, which ends with an exception, or if it is spent."""
        until = trio.current_time() + self.write_wait_seconds
        slots = self._writing if purpose.consistency is None else self._reading
        try:
            slots.acquire_nowait()  # unlike `acquire`, this does not yield to trio's loop
        except trio.WouldBlock:
            with trio.move_on_at(until) as waiting:
                await slots.acquire()
            if waiting.cancelled_caught:
                raise NoLeaderError("too many requests at once") from None
        try:
            session = (None if new else self._take_idle(purpose)) or await self._open(purpose, until)
            try:
                yield session
            except BaseException:
                session.is_spent = True
                raise
            finally:
                self._give_back(session)
        finally:
            slots.release()

    def _take_idle(self, purpose: Purpose) -> ProxySession | None:
        for session in reversed(self._idle):
            if session.purpose == purpose and session.is_usable:
                self._idle.remove(session)
                return session
        return None

    def _give_back(self, session: ProxySession) -> None:
        was_new, session.is_new = session.is_new, False
        if session.is_usable and len(self._idle) < 2 * MAX_SESSIONS:
            self._idle.append(session)
            if was_new:
                self._nursery.start_soon(self._expire, session)
        else:
            self._nursery.start_soon(_end, session)

    async def _expire(self, session: ProxySession) -> None:
        with trio.move_on_after(KEPT_SECONDS):
            await session.served.interruption.ended.wait()
        session.is_spent = True
        if session in self._idle:
            self._idle.remove(session)
            await _end(session)

    async def _open(self, purpose: Purpose, until: float) -> ProxySession:
        while True:
            try:
                with trio.fail_at(max(until, trio.current_time() + LOGIN_SECONDS)):
                    connection = await self._log_in()
                return await self._set_up(connection, purpose)
            except trio.TooSlowError:
                reason = "no server has responded to a login"
            except (ConnectionLost, RemoteProtocolError, OSError, ServerError) as error:
                if isinstance(error, ServerError) and error.errno not in _NOT_READY:
                    raise
                reason = str(error)
            if trio.current_time() >= until:
                is_too_stale = purpose.consistency is not None and self._listener.is_too_stale
                too_old = ", and this node's data may be too old for max_staleness_seconds" * is_too_stale
                raise NoLeaderError(f"{reason}; waited {self.write_wait_seconds:g} s{too_old}")
            await trio.sleep(RETRY_SECONDS)

    async def _log_in(self) -> Connection:
        """Log in, with the previous password if the server lacks the new one."""
        *others, last = self._options.passwords
        for password in others:
            try:
                return await self._log_in_with(password)
            except ServerError as error:
                if error.errno != Errno.ACCESS_DENIED_ERROR:
                    raise
        return await self._log_in_with(last)

    async def _log_in_with(self, password: str) -> Connection:
        ours, theirs = map(NonblockingStream, socket.socketpair())
        self._listener.welcome_own(theirs)
        connection = await Connection.connect(
            user=self._options.user, password=password, stream=ours, capabilities=_CAPABILITIES
        )
        connection.packets.max_payload_bytes = MAX_PACKET_BYTES
        return connection

    async def _set_up(self, connection: Connection, purpose: Purpose) -> ProxySession:
        is_read = purpose.consistency is not None
        level = (purpose.consistency if self._options.has_server else None) or Level.LEADER
        # Only the lock wait timeouts limit a write; a commit waits for its majority without a timeout.
        limits = f"autocommit={is_read:d}, max_statement_time={purpose.timeout_ms / 1000:.3f}"
        try:
            if (served := self._listener.session_of(connection.connection_id)) is None:
                raise ConnectionLost("the session has ended")
            session = ProxySession(connection, served, purpose)
            served.context.consistency.choose(Level(level))
            await session.query(f"{_SESSION}, {limits}")
            served.context.journal.add_access_mode(read_only=is_read)
            if purpose.database is not None:
                await session.query(f"USE {identifier(purpose.database)}")
        except BaseException:
            with trio.CancelScope(shield=True):
                await connection.aclose()
            raise
        return session


async def _end(session: ProxySession) -> None:
    interruption = session.served.interruption
    if session.connection.closed and not interruption.ended.is_set():
        # The request has given up statements, which would go on and keep their locks.
        await interruption.end()
    await session.connection.aclose()
