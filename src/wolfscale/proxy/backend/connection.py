"""A session's connection to one MariaDB server."""

import contextlib
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence

import trio

from wolfscale.mariadb_versions import OLDEST, REPORTS_EACH_OPTION, parse_version
from wolfscale.mysql.constants import Command, Status
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.framing import packet
from wolfscale.mysql.own_queries import NO_ROWS, select
from wolfscale.mysql.results import Column, parse_column, parse_text_row
from wolfscale.mysql.session_reset import identity_check
from wolfscale.mysql.tracker import ResponseTracker
from wolfscale.mysql.transport import PacketStream
from wolfscale.net.streams import NOT_NOW, NonblockingStream
from wolfscale.proxy.backend.timeouts import TIMEOUT_VARIABLES, Timeouts
from wolfscale.proxy.backend.tracked_variables import (
    ASK_MISREPORTED,
    CHECKS,
    by_usual_names,
    misreported_variables,
    setup_statement,
)
from wolfscale.proxy.cluster.confirmed_socket import heads_of
from wolfscale.proxy.rules.refusals import WATCHED_VARIABLES

Rows = list[tuple[bytes | None, ...]]
MAX_ROWS = 4096
"""Of an answer to the proxy itself; more are read and dropped."""
_QUERY = bytes((Command.QUERY,))
RECEIVE_BYTES = 1 << 15
"""One receive of a response: most fit, and a buffer of this size costs no trip to the kernel's allocator."""

ROLLBACK = _QUERY + b"ROLLBACK AND NO CHAIN NO RELEASE"
"""This ends a transaction and does no more, whatever `completion_type` says."""
_NOTHING = bytes((Command.STMT_CLOSE,)) + bytes(4)
"""Closes a statement that does not exist. There is no answer, and ROW_COUNT() stays, which a ping makes 0."""
_QUIT = bytes((Command.QUIT,))
_NO_PROFILING = _QUERY + b"SET profiling=0"
_PROFILING = _QUERY + b"SET profiling=1"
_ASK_AT_FIRST = tuple(_QUERY + sql for sql in (ASK_MISREPORTED, NO_ROWS, b"DO 0"))
"""The last two leave FOUND_ROWS() and ROW_COUNT() as a new connection has them."""
_TIMEOUT_NAMES = frozenset(name.encode() for name in TIMEOUT_VARIABLES)
_IN_TRANS = int(Status.IN_TRANS)


class BackendConnection:
    """A logged-in connection of one session.

    Attributes:
        packets: the stream.
        tracker: follows its responses; `tracker.status` is the newest status.
        capabilities: those that hold on it.
        connection_id: the server's id of it; 0 while its login is pending on the leader's node.
        term: the term in which it was opened.
        leader: whether it is the leader's, so that it takes writes.
        applied_settings: the number of the newest entry of the session's journal that it has been told.
        statement_ids: prepared statements, the client's id to this connection's.
        types_sent: the parameter types that this connection knows, by the client's statement id.
        deferred: commands that the client has had its OK for, and that go before anything else that is sent.
        closed: it broke or was closed.
        variables: the tracked session variables as last told.
        timeouts: those of them that say how long it may be idle.
        last_gtid: the newest GTID that it told.
        last_insert_id: the newest insert id that it told.
        given_insert_id: what the session has SET for its next insert (0: nothing), and `last_gtid` then.
        committed_before: the newest GTID sequence that was known to be committed when it was sent the command
            that is under way.
        runs_again: what runs on it may have run on a former leader, see `second_runs`.
        may_have_logged: since it told a GTID, a statement has failed that may have committed something, and
            errors tell none.
        may_have_run_programs: it has run more than plain reads, SETs and transaction control.
        version: of its server.
        used: when the last command on it began, by the monotonic clock.
        interrupted: when a client last had its statement interrupted (KILL), by the same clock.
        sandboxed: the account's password has expired, and only the leader is of use: there it can be changed.
        profiles: its server profiles what runs on it, but for what is the proxy's own.
        challenge: what the server has sent for mysql_native_password, if it has: it sends the same again.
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
        self.closed = False
        self.variables: dict[bytes, bytes] = {}
        self.timeouts = Timeouts()
        self.last_gtid = ""
        self.last_insert_id = 0
        self.given_insert_id = 0, ""
        self.committed_before = 0
        self._heads = heads_of(packets.stream)
        self.may_have_logged = False
        self.may_have_run_programs = False
        self.runs_again = False
        self.used = time.monotonic()
        self.interrupted = 0.0
        self.sandboxed = False
        self.profiles = False
        self.challenge = b""

    @property
    def committed_sequence(self) -> int:
        """The newest GTID sequence that the leader has said is committed, with its answers; 0: none."""
        return self._heads.committed_sequence if self._heads is not None else 0

    @property
    def is_pending(self) -> bool:
        """Whether the leader's node has yet to respond to its login; see `remote_login`."""
        return not self.connection_id

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open on it."""
        return bool(self.tracker.status & _IN_TRANS)

    def is_passable(self, applied_settings: int) -> bool:
        """Whether it knows the session's state and its socket may be used beside its stream."""
        return (
            not self.closed
            and not self.sandboxed
            and self.applied_settings == applied_settings
            and isinstance(self.packets.stream, NonblockingStream)
            and not self.packets.buffered_bytes
        )

    def is_alive(self) -> bool:
        """Whether the server has not ended it; to be asked while nothing is under way.

        MariaDB ends what was idle for `wait_timeout` seconds while the session was busy on its other server.
        """
        if not self.closed and isinstance(self.packets.stream, NonblockingStream):
            try:
                self.packets.stream.socket.recv(1)
            except NOT_NOW:
                return True
            except OSError:
                pass
            # Nothing was asked: it says that it closes, and perhaps why.
            self.closed = True
        return not self.closed

    async def keep(self) -> None:
        """Have the server hear of the session, while nothing is under way and nobody else sends anything."""
        self.used = time.monotonic()
        if not self.send_at_once(_NOTHING):
            with contextlib.suppress(ConnectionLost):
                await self.packets.command(_NOTHING)

    def send_at_once(self, command: bytes) -> bool:
        """Send a command without an answer, while nothing is under way; false: its stream must be waited for.

        At once, since the relay engine may send something in any other moment. An idle connection has room;
        that one is gone is found out by its next use.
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
    ) -> None:
        """Have it track what the proxy needs to know and, beside the leader, refuse changes of data.

        Also needed after COM_RESET_CONNECTION and COM_CHANGE_USER, which undo it.

        Args:
            settings: further commands, sent with it.
            log_in: reads the rest of a login whose packets are queued, so that all goes at once.
            identity: what a pooled connection had before this login.

        Raises:
            ServerError: the server refused, which no account is denied: an unusual server; or the password of
                a pooled connection's account has expired.
            ConnectionLost: it is gone, or has another identity now.
        """
        self.profiles = False
        self.deferred = ()
        first = _QUERY + NO_ROWS if identity is None else identity_check(identity)
        commands = (first, _QUERY + setup_statement(self.version, read_only=not self.leader), *settings)
        try:
            results = await self.run_all(
                commands if self.reports_each_option else (*commands, *_ASK_AT_FIRST), log_in=log_in
            )
        except ServerError as error:
            # Before an expired password is changed, MariaDB takes SET only.
            if error.errno != Errno.MUST_CHANGE_PASSWORD or identity is not None:
                raise
        else:
            if results[0]:
                self.close()
                raise ConnectionLost("a pooled connection has another account or other limits than a new one")
            if not self.reports_each_option:
                self.variables |= misreported_variables(results[len(commands)][0])
        self.statement_ids.clear()
        self.types_sent.clear()

    def for_next_session(self) -> "BackendConnection":
        """The same connection, of which nothing is known that a session leaves; this one is used no more."""
        again = BackendConnection(
            self.packets,
            capabilities=self.capabilities,
            status=int(Status.AUTOCOMMIT),
            connection_id=self.connection_id,
            term=self.term,
            leader=self.leader,
            server_version=self.server_version,
        )
        again.challenge = self.challenge
        return again

    @property
    def reports_each_option(self) -> bool:
        """Whether what it tells of variables is all that has changed; else see `ask_misreported`."""
        return REPORTS_EACH_OPTION.is_in(self.version)

    async def ask_misreported(self) -> tuple[dict[bytes, bytes], bytes | None, bytes | None]:
        """Learn what the server has perhaps told as a change of `autocommit`.

        Returns:
            The variables with the values that it would have told, then FOUND_ROWS() and ROW_COUNT(), which
            this query changes.

        Raises: as `run`.
        """
        row = await self.ask(ASK_MISREPORTED)
        return self.keep_misreported(row), row[0], row[1]

    def keep_misreported(self, row: Sequence[bytes | None]) -> dict[bytes, bytes]:
        """Keep what an answer to `ASK_MISREPORTED` says; the variables that are others than were known."""
        changed = {
            name: value
            for name, value in misreported_variables(row).items()
            if self.variables.get(name) != value
        }
        self.variables |= changed
        return changed

    async def ask(self, query: bytes) -> tuple[bytes | None, ...]:
        """The one row of a question between the client's statements, whose newest status stays.

        Args:
            query: as `wolfscale.mysql.own_queries.select` builds it.

        Raises: as `run`.
        """
        if self.deferred:
            await self.run(())
        status = self.tracker.status
        [row] = await self.run((_QUERY + query,))
        self.tracker.status = status
        return row

    async def run(self, commands: Iterable[bytes], definitions: list[Column] | None = None) -> Rows:
        """Run commands of the proxy's own, all sent at once; the rows of the last.

        Args:
            commands: theirs.
            definitions: gets those of the columns, one result's after another's.

        Raises:
            ServerError: the first error of any of them.
            ConnectionLost: it is gone, and closed now.
        """
        answers = await self.run_all(commands, definitions)
        return answers[-1] if answers else []

    def take_deferred(self) -> bytes:
        """The packets of what was postponed, for whoever sends a command beside the stream."""
        deferred, self.deferred = self.deferred, ()
        return b"".join([packet(payload, 0) for payload in deferred])

    async def run_all(
        self,
        commands: Iterable[bytes],
        definitions: list[Column] | None = None,
        *,
        log_in: Callable[[], Awaitable[None]] | None = None,
    ) -> list[Rows]:
        """The same; the rows of each. For `log_in` see `setup`."""
        self.used = time.monotonic()
        deferred, self.deferred = self.deferred, ()
        queued = [*deferred, *commands]
        if self.profiles:
            # A statement is listed if profiling was on from its beginning to its end.
            queued = [_NO_PROFILING, *queued, _PROFILING]
        answers: list[Rows] = []
        failure: ServerError | None = None
        try:
            for payload in queued:
                self.packets.queue(payload, sequence=0)
            if log_in is None:
                await self.packets.flush()
            else:
                # A server that turns the client's address away has said so by now, and reads no more.
                with contextlib.suppress(ConnectionLost):
                    await self.packets.flush()
                await log_in()
            for payload in queued:
                answers.append(await self._read_response(payload[0], definitions))
                failure = failure or self.tracker.error
                if failure is not None and len(answers) <= len(deferred):
                    raise ConnectionLost(f"a statement that was to be executed is not: {failure.message}")
        except (ConnectionLost, RemoteProtocolError) as error:
            await self.abort()
            raise ConnectionLost(f"MariaDB's connection broke: {error}") from error
        except BaseException:
            await self.abort()
            raise
        if failure is not None:
            raise failure
        return answers[len(deferred) + 1 : -1] if self.profiles else answers[len(deferred) :]

    async def _read_response(self, command: int, definitions: list[Column] | None = None) -> Rows:
        tracker = self.tracker
        tracker.begin(command)
        rows: Rows = []
        expected = 0
        while not tracker.done:
            payload = await self.packets.read()
            if expected and definitions is not None:
                definitions.append(parse_column(payload, self.capabilities))
                expected -= 1
            elif not tracker.columns:
                tracker.packet(payload)
                expected = tracker.columns
                continue
            seen = tracker.rows
            tracker.rows = False
            tracker.packet(payload)
            if tracker.rows and tracker.columns and len(rows) < MAX_ROWS:
                rows.append(parse_text_row(payload, tracker.columns))
            tracker.rows = tracker.rows or seen
        self.note_changes()
        return rows

    def note_changes(self, passing: frozenset[bytes] = frozenset()) -> dict[bytes, bytes]:
        """Keep the tracked variables that the last response told.

        Args:
            passing: those whose values held for the statement only.

        Returns:
            What was kept, by the names that the server told.
        """
        if self.tracker.changes is None:
            return {}
        told = self.tracker.changes.variables
        lasting = {name: value for name, value in told.items() if name not in passing}
        self.keep_variables(lasting)
        if b"autocommit" in told and not self.reports_each_option:
            for name in CHECKS:
                self.variables.pop(name.encode(), None)  # perhaps it was one of these
        return lasting

    def keep_variables(self, told: Mapping[bytes, bytes]) -> None:
        """Keep variables as they are told."""
        self.variables.update(by_usual_names(told))
        if not _TIMEOUT_NAMES.isdisjoint(told):
            self.timeouts = Timeouts.of(self.variables)

    @property
    def forbidden_changes(self) -> frozenset[bytes]:
        """The variables that nobody may set and a stored program has set on it."""
        return WATCHED_VARIABLES.intersection(self.variables)

    async def value(self, expression: str) -> bytes | None:
        """Ask for the value of an expression, as text in UTF-8.

        Raises:
            ServerError: its error.
            ConnectionLost: it is gone.
        """
        [[value]] = await self.run((_QUERY + select(expression),))
        return value

    async def abort(self) -> None:
        """Close at once; also when cancelled."""
        self.closed = True
        await self.packets.aclose_forcefully()

    def close(self) -> None:
        """Say good-bye and close, where its stream is a `NonblockingStream`."""
        stream = self.packets.stream
        assert isinstance(stream, NonblockingStream)
        if not self.closed:
            self.send_at_once(_QUIT)
        self.closed = True
        stream.close(farewell=not stream.torn_if_cancelled)

    async def quit(self) -> None:
        """Say good-bye and close."""
        if isinstance(self.packets.stream, NonblockingStream):
            self.close()
            return
        if not self.closed:
            with trio.move_on_after(1) as scope, contextlib.suppress(ConnectionLost):
                scope.shield = True
                await self.packets.command(_QUIT)
        await self.abort()
