"""A backend connection links one session to one MariaDB server."""

import contextlib
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import cached_property

import trio

from wolfscale.host.net.streams import NOT_NOW, NonblockingStream
from wolfscale.mysql.binlog.statement_tag import new_tag
from wolfscale.mysql.constants import Command, Status
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.framing import packet
from wolfscale.mysql.mariadb_versions import LOGS_CONNECTION_ID, OLDEST, REPORTS_EACH_OPTION, parse_version
from wolfscale.mysql.own_queries import NO_ROWS, select
from wolfscale.mysql.results import Column, Rows, text_rows
from wolfscale.mysql.session_reset import identity_check
from wolfscale.mysql.tracker import ResponseTracker
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.timeouts import TIMEOUT_VARIABLES, Timeouts
from wolfscale.proxy.backend.tracked_variables import (
    ASK_MISREPORTED,
    CARRIER,
    CHECKS,
    REPORT_CHARACTER_SET,
    by_usual_names,
    misreported_variables,
    setup_statement,
)
from wolfscale.proxy.cluster.confirmed_socket import heads_of
from wolfscale.proxy.rules.refusals import WATCHED_VARIABLES
from wolfscale.proxy.rules.sync_wait import REPORTED_SYNC_WAIT

MAX_ROWS = 4096
"""The proxy keeps this many rows of the result of its own query; further rows are read and dropped."""
_QUERY = bytes((Command.QUERY,))
RECEIVE_BYTES = 1 << 15
"""One receive reads this much: most responses fit, and the buffer needs no system call to allocate."""

ROLLBACK = _QUERY + b"ROLLBACK AND NO CHAIN NO RELEASE"
"""This command ends a transaction and does nothing else, whatever `completion_type` says."""
READ_ONLY = _QUERY + b"SET SESSION TRANSACTION READ ONLY"
"""This command keeps a connection from writing; the server's read_only does not stop a superuser."""
_NOTHING = bytes((Command.STMT_CLOSE,)) + bytes(4)
"""This keepalive closes a nonexistent statement.

It has no response, and unlike a ping it preserves ROW_COUNT().
"""
_QUIT = bytes((Command.QUIT,))
_NO_PROFILING = _QUERY + b"SET profiling=0"
_PROFILING = _QUERY + b"SET profiling=1"
_TRACK_CHARACTERISTICS = _QUERY + b"SET SESSION session_track_transaction_info='CHARACTERISTICS'"
_ASK_AT_FIRST = tuple(_QUERY + sql for sql in (ASK_MISREPORTED, NO_ROWS, b"DO 0"))
"""The last two of these queries reset FOUND_ROWS() and ROW_COUNT() to the values of a new connection."""
_CLEAR_ERROR = _QUERY + b"SELECT 1 FROM (SELECT 1) AS t LIMIT 0"
"""Only a statement with a table empties SHOW WARNINGS."""
_TIMEOUT_NAMES = frozenset(name.encode() for name in TIMEOUT_VARIABLES)
_IN_TRANS = int(Status.IN_TRANS)


class BackendConnection:
    """A backend connection is one session's logged-in connection to a MariaDB server.

    Attributes:
        packets: the packet stream to the server.
        tracker: the response tracker; `tracker.status` is the newest server status.
        capabilities: the capability flags in effect.
        connection_id: the server's connection id; 0 while the login is pending on the leader's node.
        term: the term in which the connection was opened.
        leader: the server is the leader's, so the connection takes writes.
        applied_settings: the number of the newest entry of the settings journal that was restored here.
        statement_ids: the server's id of each prepared statement, by the client's id.
        types_sent: the parameter types that the server knows, by the client's statement id.
        deferred: commands that the client already has an OK for; they are sent before any other command.
        closed: the connection broke or was closed.
        is_lent: a task other than the session's is using the connection.
        variables: the tracked session variables, as the server last reported them.
        carried: the last text that the server has reported in `CARRIER`.
        timeouts: the timeouts among those variables.
        last_gtid: the newest GTID that the server reported.
        committed_before: the newest GTID sequence known to be in the log when the current command was sent.
        may_have_logged: a statement has failed since the last reported GTID. It may have committed something,
            since an error reports no GTID.
        may_be_writable: the connection must be read-only, but a view's function may have changed that.
        tracks_characteristics: the server reports the characteristics of transactions.
        version: the server's version.
        opened: when the connection was opened, by the monotonic clock.
        used: when the last command began, by the monotonic clock.
        response_end: the last bytes of the last response that the session's task has forwarded.
        interrupted: when a client's KILL last interrupted a statement here, by the monotonic clock.
        sandboxed: the account's password has expired, and can be changed on the leader only.
        profiles: profiling is on; it is suspended for the proxy's own queries.
        challenge: the server's mysql_native_password challenge, if known. COM_CHANGE_USER repeats it.
    """

    def __init__(
        self,
        packets: PacketStream,
        *,
        capabilities: int,
        status: int,
        connection_id: int,
        term: int,
        leader: bool,
        server_version: str,
    ) -> None:
        self.packets = packets
        self.capabilities = capabilities
        self.tracker = ResponseTracker(capabilities, status)
        self.connection_id = connection_id
        self.term = term
        self.leader = leader
        self.server_version = server_version
        self.version = parse_version(server_version) or OLDEST
        self.applied_settings = 0
        self.statement_ids: dict[int, int] = {}
        self.types_sent: dict[int, bytes] = {}
        self.deferred: tuple[bytes, ...] = ()
        self.closed = self.is_lent = False
        self.variables: dict[bytes, bytes] = {}
        self.carried = b""
        self.timeouts = Timeouts()
        self.last_gtid = ""
        self.committed_before = 0
        self._heads = heads_of(packets.stream)
        self.may_have_logged = False
        self.may_be_writable = False
        self.tracks_characteristics = False
        self.opened = self.used = time.monotonic()
        self.response_end: bytes | bytearray = b""
        self.interrupted = 0.0
        self.sandboxed = False
        self.profiles = False
        self.challenge = b""

    @property
    def committed_sequence(self) -> int:
        """Return the newest committed GTID sequence that the leader sent with its responses, or 0."""
        return self._heads.committed_sequence if self._heads is not None else 0

    @property
    def redefined_sequence(self) -> int:
        """Return `Progress.redefined` as the leader last sent it, or 0."""
        return self._heads.redefined_sequence if self._heads is not None else 0

    @property
    def definitions_version(self) -> int:
        """Return the newest version of the definitions that the leader sent with its responses, or 0."""
        return self._heads.definitions_version if self._heads is not None else 0

    @property
    def is_withheld(self) -> bool:
        """Return whether the leader's node has ended the connection, and has kept its last command back."""
        return self._heads is not None and self._heads.is_withheld and not self.tracker.asked_for_file

    @property
    def needs_markers(self) -> bool:
        """Return whether the server logs this connection's transactions without its id."""
        return self.leader and self.version < LOGS_CONNECTION_ID.since

    @cached_property
    def tag(self) -> bytes:
        """Return the comment by which the log names this connection, if it `needs_markers`."""
        return new_tag()

    @property
    def is_pending(self) -> bool:
        """Return whether the leader's node has yet to respond to the login; see `remote_login`."""
        return not self.connection_id

    @property
    def in_transaction(self) -> bool:
        """Return whether a transaction is open on the connection."""
        return bool(self.tracker.status & _IN_TRANS)

    def is_relayable(self, applied_settings: int) -> bool:
        """Return whether the connection has the session's settings and the relay may use its raw socket."""
        return (
            not self.closed
            and not self.sandboxed
            and not self.is_lent
            and not self.may_be_writable
            and self.applied_settings == applied_settings
            and isinstance(self.packets.stream, NonblockingStream)
            and not self.packets.buffered_bytes
        )

    def is_alive(self) -> bool:
        """Return whether the server has kept the connection open. No command may be in progress.

        MariaDB closes a connection that was idle for `wait_timeout` while the session used its other server.
        """
        if not self.closed and isinstance(self.packets.stream, NonblockingStream):
            try:
                self.packets.stream.socket.recv(1)
            except NOT_NOW:
                return True
            except OSError:
                pass
            # No request is pending, so the server is closing the connection, perhaps with an error first.
            self.closed = True
        return not self.closed

    async def keep(self) -> None:
        """Send a keepalive. No command may be in progress, and no other task may send meanwhile."""
        self.used = time.monotonic()
        if not self.send_at_once(_NOTHING):
            with contextlib.suppress(ConnectionLost):
                await self.packets.command(_NOTHING)

    def send_at_once(self, command: bytes) -> bool:
        """Send a command that has no response without waiting; return false if the stream cannot do that.

        No command may be in progress. The send must not wait, because the relay may use the socket at any
        other moment. An idle connection has buffer space, and a broken one is noticed at its next use.
        """
        stream = self.packets.stream
        if not isinstance(stream, NonblockingStream):
            return False
        with contextlib.suppress(OSError):
            stream.socket.send(packet(command, 0))
        return True

    async def setup(
        self,
        settings: Sequence[bytes] = (),
        *,
        log_in: Callable[[], Awaitable[None]] | None = None,
        identity: bytes | None = None,
        has_galera: bool = True,
    ) -> None:
        """Turn on the session tracking that the proxy needs, and make a non-leader connection read-only.

        COM_RESET_CONNECTION and COM_CHANGE_USER undo this setup, so it must be repeated after them.

        Args:
            settings: further commands to send in the same round trip.
            log_in: a function that reads the responses to a queued login, which shares that round trip.
            identity: the identity that a pooled connection had before this login.
            has_galera: false once the server has turned out to lack Galera's variables.

        Raises:
            ServerError: the server refused the setup. That needs no privilege, so either the server is
                unusual or the password of a pooled connection's account has expired.
            ConnectionLost: the connection broke, or its identity has changed.
        """
        self.profiles = self.tracks_characteristics = False
        self.deferred = ()
        first = _QUERY + NO_ROWS if identity is None else identity_check(identity)
        tracking = _QUERY + setup_statement(self.version, read_only=not self.leader, has_galera=has_galera)
        commands = (first, _QUERY + REPORT_CHARACTER_SET if has_galera else _CLEAR_ERROR, tracking, *settings)
        try:
            results = await self.run_all(
                commands if self.reports_each_option else (*commands, *_ASK_AT_FIRST), log_in=log_in
            )
        except ServerError as error:
            if has_galera and not self.closed and REPORTED_SYNC_WAIT not in self.variables:
                # No greeting tells how a server was built, and one unknown variable fails the whole SET.
                await self.setup(settings, identity=identity, has_galera=False)
            # Until an expired password is changed, MariaDB accepts only SET.
            elif error.errno != Errno.MUST_CHANGE_PASSWORD or identity is not None:
                raise
        else:
            if results[0]:
                self.close()
                raise ConnectionLost("a pooled connection differs from a new one in its account or limits")
            if not self.reports_each_option:
                self.variables |= misreported_variables(results[len(commands)][0])
        self.variables[b"character_set_client"] = self.carried
        self.statement_ids.clear()
        self.types_sent.clear()

    def for_next_session(self) -> BackendConnection:
        """Return a replacement for this object that has the same stream and none of the session's state."""
        again = BackendConnection(
            self.packets,
            capabilities=self.capabilities,
            status=int(Status.AUTOCOMMIT),
            connection_id=self.connection_id,
            term=self.term,
            leader=self.leader,
            server_version=self.server_version,
        )
        again.challenge, again.opened = self.challenge, self.opened
        return again

    @property
    def reports_each_option(self) -> bool:
        """Return whether the server reports every changed variable by name; if not, see `ask_misreported`."""
        return REPORTS_EACH_OPTION.is_in(self.version)

    async def ask_misreported(self) -> tuple[dict[bytes, bytes], bytes | None, bytes | None]:
        """Query the variables whose change the server may have reported as a change of `autocommit`.

        Returns:
            The changed variables as the server should have reported them, then FOUND_ROWS() and ROW_COUNT(),
            which this query overwrites.

        Raises: as `run`.
        """
        row = await self.ask(ASK_MISREPORTED)
        return self.keep_misreported(row), row[0], row[1]

    def keep_misreported(self, row: Sequence[bytes | None]) -> dict[bytes, bytes]:
        """Store the variables from the result of `ASK_MISREPORTED`, and return the ones that changed."""
        changed = {
            name: value
            for name, value in misreported_variables(row).items()
            if self.variables.get(name) != value
        }
        self.variables |= changed
        return changed

    async def track_characteristics(self) -> None:
        """Have the server report the transaction characteristics, in this response and at each change.

        The server knows only those that were set while it tracked them. Other connections do without: the
        reports raise the status flag by which a result set shows that it has written, which would cost each
        INSERT ... RETURNING a round trip.

        Raises: as `run`.
        """
        # With profiling suspended, the tracker would end up with the response to another SET.
        profiles, self.profiles = self.profiles, False
        try:
            await self.run((_TRACK_CHARACTERISTICS,))
        finally:
            self.profiles = profiles
        self.tracks_characteristics = True

    async def ask(self, query: bytes) -> tuple[bytes | None, ...]:
        """Run a one-row query between the client's statements, preserving the status, and return the row.

        Args:
            query: a query built by `wolfscale.mysql.own_queries.select`.

        Raises: as `run`.
        """
        if self.deferred:
            await self.run(())
        status = self.tracker.status
        [row] = await self.run((_QUERY + query,))
        self.tracker.status = status
        return row

    async def run_scoped(self, sql: bytes) -> Rows:
        """Run a statement that begins with SET STATEMENT, and return its rows.

        Raises: as `run`.
        """
        variables = dict(self.variables)
        try:
            return await self.run((_QUERY + sql,))
        finally:
            # The response reports the temporary settings of the statement, but not their restoration.
            self.variables = variables

    async def run(self, commands: Iterable[bytes], definitions: list[Column] | None = None) -> Rows:
        """Run the proxy's own commands in one round trip, and return the rows of the last command.

        Args:
            commands: the payloads to send.
            definitions: a list that receives the column definitions of all results, in order.

        Raises:
            ServerError: a command failed; the first error is raised.
            ConnectionLost: the connection broke, and is closed now.
        """
        results = await self.run_all(commands, definitions)
        return results[-1] if results else []

    def take_deferred(self) -> bytes:
        """Remove the deferred commands and return their packets, for a caller that uses the raw socket."""
        deferred, self.deferred = self.deferred, ()
        return b"".join([packet(payload, 0) for payload in deferred])

    async def run_all(
        self,
        commands: Iterable[bytes],
        definitions: list[Column] | None = None,
        *,
        log_in: Callable[[], Awaitable[None]] | None = None,
    ) -> list[Rows]:
        """Run commands as `run` does, and return the rows of each. For `log_in` see `setup`."""
        self.used = time.monotonic()
        deferred, self.deferred = self.deferred, ()
        queued = [*deferred, *commands]
        if self.profiles:
            # SHOW PROFILES lists a statement only if profiling was on from its beginning to its end.
            queued = [_NO_PROFILING, *queued, _PROFILING]
        results: list[Rows] = []
        failure: ServerError | None = None
        try:
            for payload in queued:
                self.packets.queue(payload, sequence=0)
            if log_in is None:
                await self.packets.flush()
            else:
                # A server that rejects the client's host has already sent its error and stopped reading.
                with contextlib.suppress(ConnectionLost):
                    await self.packets.flush()
                await log_in()
            for payload in queued:
                results.append(await self._read_response(payload[0], definitions))
                failure = failure or self.tracker.error
                if failure is not None and len(results) <= len(deferred):
                    raise ConnectionLost(f"a statement that the proxy had deferred has failed: {failure}")
        except (ConnectionLost, RemoteProtocolError) as error:
            await self.abort()
            raise ConnectionLost(f"the connection to MariaDB broke: {error}") from error
        except BaseException:
            await self.abort()
            raise
        if failure is not None:
            raise failure
        return results[len(deferred) + 1 : -1] if self.profiles else results[len(deferred) :]

    async def _read_response(self, command: int, definitions: list[Column] | None = None) -> Rows:
        tracker, received = self.tracker, bytearray()
        tracker.begin(command)
        while not tracker.done:
            data = await self.packets.receive_raw()
            # The tracker counts a row at its first byte.
            is_kept = tracker.rows <= MAX_ROWS
            if (end := tracker.feed(data)) < len(data):
                self.packets.unread(memoryview(data)[end:])
            if is_kept:
                received += data[:end]
        self.note_changes()
        if tracker.error is not None or (definitions is None and not tracker.rows):
            return []
        return text_rows(received, self.capabilities, definitions)[:MAX_ROWS]

    def note_changes(self, statement_scoped: frozenset[bytes] = frozenset()) -> dict[bytes, bytes]:
        """Store the tracked variables that the last response reported.

        Args:
            statement_scoped: the variables to ignore, because their values held for that statement only.

        Returns:
            The stored variables, under the names that the server reported.
        """
        if self.tracker.changes is None:
            return {}
        reported = self.tracker.changes.variables
        lasting = {name: value for name, value in reported.items() if name not in statement_scoped}
        self.keep_variables(lasting)
        if b"autocommit" in reported and not self.reports_each_option:
            for name in CHECKS:
                self.variables.pop(name.encode(), None)  # the change may have been to one of these
        return lasting

    def keep_variables(self, told: Mapping[bytes, bytes]) -> None:
        """Store reported variables, and update the timeouts from them."""
        self.variables.update(by_usual_names(told))
        self.carried = told.get(CARRIER) or self.carried
        if not _TIMEOUT_NAMES.isdisjoint(told):
            self.timeouts = Timeouts.of(self.variables)

    @property
    def forbidden_changes(self) -> frozenset[bytes]:
        """Return the forbidden variables that a stored program has set on this connection."""
        return WATCHED_VARIABLES.intersection(self.variables)

    async def value(self, expression: str) -> bytes | None:
        """Query the value of an expression, and return it as UTF-8 text.

        Raises:
            ServerError: the query failed.
            ConnectionLost: the connection broke.
        """
        [[value]] = await self.run((_QUERY + select(expression),))
        return value

    async def abort(self) -> None:
        """Close the connection at once, even if the calling task is cancelled."""
        self.closed = True
        await self.packets.aclose_forcefully()

    def close(self) -> None:
        """Send COM_QUIT and close the connection, whose stream must be a `NonblockingStream`."""
        stream = self.packets.stream
        assert isinstance(stream, NonblockingStream)
        # Unread bytes would hide the end of the stream from a statement that waits for a lock.
        is_idle = self.tracker.done and not self.is_pending
        if is_idle and not self.closed:
            self.send_at_once(_QUIT)
        self.closed = True
        stream.close(farewell=is_idle and not stream.torn_if_cancelled)

    async def quit(self) -> None:
        """Send COM_QUIT and close the connection."""
        if isinstance(self.packets.stream, NonblockingStream):
            self.close()
            return
        if not self.closed:
            with trio.move_on_after(1) as scope, contextlib.suppress(ConnectionLost):
                scope.shield = True
                await self.packets.command(_QUIT)
        await self.abort()
