"""An exchange keeps the state of one command and its response, for the relay and the task. It does no I/O.

Both call `note_sent` and `begin`, and `feed` for each chunk. `consequences` then names the I/O that is due.
Unless another server must run the statement, they call `accept`, do that I/O, and call `finish`.

A read of a `CachedRoute` calls `begin_again` in place of the first two. That leaves the same state, so any
response can go the whole way; one that tells nothing new needs only `accept_read`.
"""

from time import monotonic

from wolfscale.mysql.constants import Capability, Command, Status
from wolfscale.mysql.errors import RemoteProtocolError
from wolfscale.mysql.result_rows import ResultHead
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.response import Rewriter, without_tracking
from wolfscale.proxy.backend.status_flags import StatusRewriter
from wolfscale.proxy.cluster.consistency import SessionConsistency, sequence_of
from wolfscale.proxy.consequences import Consequences, consequences
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.diagnostics import Diagnostics
from wolfscale.proxy.execution.lost_servers import LostServers
from wolfscale.proxy.execution.stateless_calls import StatelessCalls
from wolfscale.proxy.execution.statement_meter import StatementMeter
from wolfscale.proxy.rules.statement import UNKNOWN, Effect, Kind, Statement, Trait
from wolfscale.proxy.sql.set_statement import Scope
from wolfscale.proxy.state.locked_reads import heeds_write_locks, keeps_snapshot, may_take_snapshot
from wolfscale.proxy.state.prepared_statement import Prepared
from wolfscale.proxy.state.reuse import is_reusable_after
from wolfscale.proxy.state.tracking import SettingsTracker
from wolfscale.proxy.state.transaction.local_part import LocalPart
from wolfscale.proxy.state.transaction.response import Response, proves_change
from wolfscale.proxy.state.transaction.states import IDLE, Open, Split
from wolfscale.proxy.statistics import Statistics

_STMT_PREPARE, _STMT_FETCH = int(Command.STMT_PREPARE), int(Command.STMT_FETCH)
_IN_TRANS, _AUTOCOMMIT = int(Status.IN_TRANS), int(Status.AUTOCOMMIT)
_STATE_CHANGED = int(Status.SESSION_STATE_CHANGED)
_TEMPORARY_TABLES = int(Effect.TEMPORARY_TABLES)
_READ, _WRITE, _DIAGNOSTICS = Kind.READ, Kind.WRITE, Kind.DIAGNOSTICS
_RESULTS = frozenset(
    {Command.QUERY, Command.STMT_EXECUTE, Command.STMT_BULK_EXECUTE, Command.STMT_FETCH, Command.PROCESS_INFO}
)
"""These commands return result sets, so OK packets may appear anywhere in their responses."""
_UNDONE_BY_ERRORS = (_READ, _WRITE)
"""A failed statement of these kinds logs no transactional group; a procedure may commit before it fails."""
_NAMES_NOTHING = frozenset({Scope.SESSION, Scope.CHARACTER_SET, Scope.TRANSACTION})


class Exchange:
    """An exchange follows one session's commands, one at a time.

    Attributes:
        connection: the connection that runs the current command, or ran the last one.
        statement: the command's classification.
        command: the command's first byte.
        sql: the command's SQL, until it is finished.
        runs_again: the command may already have run on a leader that was lost; see `second_runs`.
        lost_servers: the servers that were lost under the command.
        safe_at: the value of `Progress.rebound` at which the names of a local read were replica-safe.
        may_be_rebound: that number had grown when the response began, so `NameChecks.confirm` is due.
        calls: the follower of CALL statements, which may replace `statement` at the end of the response.
    """

    __slots__ = (
        *("_backends", "_capabilities", "_connections", "_consistency", "_deprecates_eof", "_diagnostics"),
        *("_facts", "_meter", "_records", "_rewriter", "_rewrites", "_settings"),
        *("_statistics", "_transaction", "_unlocked", "calls", "command", "connection", "runs_again", "sql"),
        *("_flags", "_opens", "may_be_rebound", "safe_at", "statement"),
        *("_applied", "_hidden", "_views", "lost_servers"),
    )

    def __init__(
        self,
        first: BackendConnection,
        *,
        client_capabilities: int,
        connections: Connections,
        settings: SettingsTracker,
        consistency: SessionConsistency,
        diagnostics: Diagnostics,
        meter: StatementMeter,
        statistics: Statistics,
        records: bool,
    ) -> None:
        self.connection, self.statement, self.command, self.sql = first, UNKNOWN, 0, b""
        self.runs_again = self.may_be_rebound = False
        self.lost_servers = LostServers(connections)
        self.safe_at = 0
        self._opens = False
        """The current command is a local read whose names were admitted, and it has no response yet."""
        self._capabilities = client_capabilities
        self._rewrites = not client_capabilities & Capability.SESSION_TRACK
        self._deprecates_eof = bool(client_capabilities & Capability.DEPRECATE_EOF)
        self._rewriter: Rewriter | None = None
        self._flags: StatusRewriter | None = None
        self._unlocked: LocalPart | None = None
        """The current read is this split's first of a table whose lock it has deferred, and has no response
        yet.
        """
        self._applied: int | None = None
        """The replica had applied this GTID sequence before the current read, which has no response yet."""
        self._connections = connections
        self._backends = connections.backends
        self._views = self._backends.views
        """These are the views of the node that served the session's reads when the command began."""
        self._settings = settings
        self._facts, self._hidden = settings.facts, settings.journal.hidden
        self._transaction = settings.facts.transaction
        self._consistency = consistency
        self._diagnostics = diagnostics
        self._meter = meter
        self._statistics = statistics
        self._records = records
        self.calls = StatelessCalls(connections.backends, settings)

    def note_sent(
        self,
        connection: BackendConnection,
        statement: Statement,
        payload: bytes,
        prepared: Prepared | None,
        *,
        is_upload: bool = False,
    ) -> None:
        """Note that a command is about to be sent; `prepared` is the statement that it executes, or None."""
        connection.used = monotonic()
        views = self._backends.views
        self._meter.note_sent(statement, connection, views.current)
        if not statement.relayable:
            self._connections.reusable &= is_reusable_after(statement)
            if statement.calls is not None and connection.leader:
                self.calls.on_sent(statement.calls, connection, payload[0], prepared)
        if connection.leader:
            # The leader's last response may have told of commits that this node has yet to hear of.
            known, told = views.progress.logged_sequence(connection.term), connection.committed_sequence
            connection.committed_before = known if known > told else told
        transaction = self._transaction
        is_recorded = (transaction.state.on_leader or not self._facts.autocommit) and self._records
        if is_recorded and (writer := self._connections.writer) is not None:
            committed = views.progress.committed_sequence
            transaction.on_sent(statement, payload, prepared, writer, committed, self._hidden.insert_id)
            if (record := transaction.record) is not None and not record.steps:
                record.keep_variables(self._settings.journal)
        elif transaction.record is not None:
            transaction.on_unrecorded()
        if connection.leader and payload[0] != _STMT_PREPARE:
            self._settings.journal.user_variables.on_sent(statement)
            if not is_upload:
                self._hidden.on_sent(statement, self._meter)

    def note_uploaded(self, statement: Statement) -> None:
        """Note that a streamed command may run. One that is cut short before that has set no state."""
        self._hidden.on_sent(statement, self._meter)

    def begin(
        self,
        connection: BackendConnection,
        statement: Statement,
        command: int,
        sql: bytes,
        head: ResultHead | None = None,
        *,
        opens_cursor: bool = False,
        applied: int | None = None,
    ) -> None:
        """Expect the response to a command; `head` and `opens_cursor` are as in `ResponseTracker.begin`.

        A caller that has sent the command already gives the replica's position from before as `applied`.
        """
        self._applied, self._facts.met_write_locks = None, False
        self._views = self._backends.views
        if not connection.leader:
            self._applied = self._views.progress.applied_sequence if applied is None else applied
            if self._facts.locked_snapshot is not None:
                if keeps_snapshot(self._facts):
                    self._applied = self._facts.locked_snapshot
                else:
                    self._facts.locked_snapshot = None
        self.connection, self.statement, self.command, self.sql = connection, statement, command, sql
        connection.tracker.begin(command, head, opens_cursor=opens_cursor)
        self._rewriter = self._unlocked = self._flags = None
        if statement.kind is _DIAGNOSTICS and (not connection.leader or self._transaction.is_read_only):
            prepares = command == _STMT_PREPARE
            self._flags = StatusRewriter(self._settings.status, connection.capabilities, prepares=prepares)
        self._opens = self.may_be_rebound = False
        state = self._transaction.state
        if type(state) is not Split:
            self._opens = connection is self._connections.reader and bool(statement.opens)
        elif state.local.fresh:
            self._unlocked = state.local
        if (
            self._rewrites
            and (self._deprecates_eof or not statement.one_result or connection.tracks_characteristics)
            and command in _RESULTS
        ):
            self._rewriter = Rewriter(
                connection.capabilities,
                self._capabilities,
                opens_cursor=opens_cursor,
                fetches=command == _STMT_FETCH,
            )

    def begin_again(self, read: Statement, command: int, sql: bytes, now: float) -> None:
        """Note that a read-only query is sent on the connection of the last one, and expect its response.

        The session must be outside a transaction, and unchanged since it sent that read.
        """
        connection = self.connection
        self.statement, self.command, self.sql = read, command, sql
        connection.used = now
        connection.tracker.begin(command, read.head)
        if connection.leader:
            connection.committed_before = max(
                self._views.progress.committed_sequence, connection.committed_sequence
            )
            self._settings.journal.user_variables.on_sent(read)
            if read.opens:
                self._hidden.unexamined.add((self._meter.schema, read.opens))
        else:
            self._applied, self.safe_at = self._views.progress.applied_sequence, self._views.names.rebound
            self._opens = bool(read.opens)
        if self._rewrites and (self._deprecates_eof or connection.tracks_characteristics):
            self._rewriter = Rewriter(connection.capabilities, self._capabilities)

    def feed(self, data: bytes | bytearray) -> bytes | bytearray:
        """Follow the next bytes of the response, and return what the client gets for them.

        Raises:
            RemoteProtocolError: the server has broken the protocol, or its response must not be used.
        """
        if self._opens:
            self._opens, self.may_be_rebound = False, self._views.progress.rebound > self.safe_at
        if self._unlocked is not None:
            self._check_definitions(self._unlocked)
        connection = self.connection
        tracker = connection.tracker
        end = tracker.feed(data)
        if self._applied is not None:
            if self._applied < self._views.progress.locked_until:
                self._check_write_locks()
            self._applied = None
        if end < len(data):
            # Extra bytes are the server's error before it closes. The client must not get them.
            data = data[:end]
            connection.closed = True
        if self._flags is not None:
            data = self._flags.feed(data)
        if (record := self._transaction.record) is not None:
            record.feed(data)
        if self.statement.calls is not None and tracker.done:
            self.statement = self.calls.on_response(self.statement, connection)
        if self._rewriter is not None:
            data = self._rewriter.feed(data)
            if self.statement.one_result and (rest := self._rewriter.leave_rows()) is not None:
                data, self._rewriter = data + rest, None  # Rows pass faster unread.
            return data
        if (
            self._rewrites
            and tracker.status & _STATE_CHANGED
            and tracker.done
            and self.command != _STMT_PREPARE
        ):
            return without_tracking(connection, data, self._capabilities)
        return data

    def _check_definitions(self, split: LocalPart) -> None:
        """Reject a response if DDL may have given a table's name to another before the replica opened it."""
        self._unlocked = None
        if self._backends.views.progress.redefined > split.ceiling and not split.deferred.isdisjoint(
            split.fresh
        ):
            raise RemoteProtocolError("DDL was applied during the read")

    def _check_write_locks(self) -> None:
        """Reject the response to a read that may have begun after the replica got work under a write lock."""
        connection, statement, facts = self.connection, self.statement, self._facts
        if may_take_snapshot(facts):
            facts.locked_snapshot = self._applied
        facts.met_write_locks = (
            statement.kind is _READ
            and self.command in (Command.QUERY, Command.STMT_EXECUTE)
            and connection is self._connections.reader
            and heeds_write_locks(
                statement, facts, self._consistency, self._views, self._settings.journal.schema, self._applied
            )
        )
        # Only a complete response can be declined.
        if facts.met_write_locks and not connection.tracker.done:
            raise RemoteProtocolError("tables were locked during the read")

    def consequences(self) -> Consequences:
        """Decide what the complete response means for the session."""
        connection, tracker = self.connection, self.connection.tracker
        # The server raises this flag when a view's function sets the access mode; an error has no flags.
        if not connection.leader and (tracker.error is not None or tracker.status & _STATE_CHANGED):
            connection.may_be_writable |= self.statement.kind is _READ and self.command != _STMT_PREPARE
        has_writer = self._connections.writer is not None
        return consequences(connection, self.statement, self._settings, self._views, has_writer=has_writer)

    def accept(self, end: bytes | bytearray) -> Response | None:
        """Count the response that the client will get, given its last bytes.

        Returns:
            What `finish` needs; None if the response can tell nothing of a transaction or a commit.
        """
        connection, statement, state = self.connection, self.statement, self._transaction.state
        prepares = self.command == _STMT_PREPARE
        sql, self.sql, self.runs_again = self.sql, b"", False
        if self.lost_servers.count:
            self._end_losses()
        self._meter.note_response(connection)
        if connection is not self._diagnostics.only:
            self._diagnostics.note(connection, statement, prepares=prepares)
        if connection.tracker.warnings or connection.tracker.error or self._diagnostics.has_warnings:
            self._diagnostics.note_warnings(connection, statement, prepares=prepares)
        if prepares and connection.tracker.error is not None:
            self._diagnostics.note_failed_prepare()
        if connection.leader:
            self._statistics.leader_statements += 1
        else:
            self._statistics.local_statements += 1
            if statement.kind is _READ and state is IDLE:
                return None
        if prepares:
            return None
        response = self.response_of(connection, statement, sql)
        if statement.kind is _WRITE and response.in_trans:
            self._note_write(response, end)
        elif not connection.leader and type(state) is Split and statement.kind is _READ:
            self._statistics.local_transaction_reads += 1
        return response

    def _end_losses(self) -> None:
        """Leave the count of lost servers to the transaction's record, whose replay sends the command too."""
        count, record = self.lost_servers.end(), self._transaction.record
        if record is not None and record.running is not None:
            record.running.lost_servers = count

    def accept_read(self) -> bool:
        """Accept and finish a read-only query outside a transaction, whose response tells nothing new.

        Returns:
            False, with nothing changed, if DDL or a write lock may have come in the read's way.
        """
        if self.may_be_rebound or self._facts.met_write_locks:
            return False
        connection, self.sql, self.runs_again = self.connection, b"", False
        self._meter.note_response(connection)
        if connection is not self._diagnostics.only:
            self._diagnostics.note(connection, self.statement)
        if connection.tracker.warnings or self._diagnostics.has_warnings:
            self._diagnostics.note_warnings(connection, self.statement)
        if connection.leader:
            self._statistics.leader_statements += 1
            self._consistency.on_leader_read(
                connection.committed_sequence or self._views.progress.committed_sequence
            )
        else:
            self._statistics.local_statements += 1
        return True

    def response_of(self, connection: BackendConnection, statement: Statement, sql: bytes) -> Response:
        """Take a complete response out of a connection's tracker."""
        tracker = connection.tracker
        status, error, changes = tracker.status, tracker.error, tracker.changes
        in_trans = status & _IN_TRANS != 0 if error is None else None
        response = Response(connection, statement, sql, status, error, tracker.rows, in_trans)
        if connection.leader:
            if statement.may_write:
                self._hidden.on_written(statement, tracker, self._meter)
            if changes is not None:
                response.gtid, response.characteristics = changes.gtid, changes.transaction_characteristics
            # Neither an error nor an EOF packet can carry a GTID.
            if error is not None or (status & _STATE_CHANGED and (changes is None or changes.gtid)):
                response.may_have_logged = True
        return response

    def _note_write(self, response: Response, end: bytes | bytearray) -> None:
        writer, state = response.connection, self._transaction.state
        # Rows of a temporary table are not logged, and those of a non-transactional table are logged at once.
        response.changes_rows = (
            not (isinstance(state, Open) and state.has_changed_rows)
            and writer.needs_markers
            and response.gtid is None
            and not int(self._facts.effects) & _TEMPORARY_TABLES
            and proves_change(response.statement, writer, end)
        )

    def finish(self, response: Response) -> None:
        """Apply a response to the transaction and to the position for reads, once its GTID is committed."""
        self._transaction.on_response(response)
        writer, statement, gtid = response.connection, response.statement, response.gtid
        if not writer.leader:
            return
        self._facts.autocommit = response.status & _AUTOCOMMIT != 0
        if statement.leaves_write_locks is not None:
            if response.error is None:
                self._facts.has_write_locks = statement.leaves_write_locks
            elif not statement.one_result:
                self._facts.has_write_locks |= Trait.LOCKS_FOR_WRITING in statement.traits
        if gtid is not None and gtid != writer.last_gtid:
            writer.last_gtid = gtid
            writer.may_have_logged = False
            self._meter.committed = sequence_of(gtid)
            self._consistency.on_written(self._meter.committed)
            if statement.one_result:
                return
        elif response.error is not None and statement.kind not in _UNDONE_BY_ERRORS:
            writer.may_have_logged = True
        kind = statement.kind
        if kind is _READ or kind is _WRITE or gtid or response.error or not _shows_nothing(statement):
            self._consistency.on_leader_read(
                writer.committed_sequence or self._backends.views.progress.committed_sequence
            )

    def abandon(self) -> None:
        """End a command for which the client gets an error of the proxy instead of a server's response."""
        self.sql, self.runs_again = b"", False
        if (record := self._transaction.record) is not None and record.running is not None:
            # A statement that was sent and has no recorded response may have had an effect.
            self._transaction.on_unrecorded()


def _shows_nothing(statement: Statement) -> bool:
    """Return whether a statement's success reveals nothing about the data: a SET or transaction control."""
    if statement.kind is Kind.TRANSACTION:
        return True
    sets = statement.kind is Kind.SETTINGS and bool(statement.assignments)
    return sets and all(item.scope in _NAMES_NOTHING for item in statement.assignments)
