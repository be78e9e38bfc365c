"""The fast path: decides which traffic of a session is only passed on, without input or output.

A `FastPath` is asked about each command that a client sends and about each chunk of what a server answers. It
lets through what the session's task would only have passed on: plain reads that go to the local connection as
it is, statements for the leader's that need nothing before and nothing after, executions of what is prepared
there, pings. Everything else is the task's: then the fast path says so, and has changed nothing.
"""

from time import monotonic

from wolfscale.mysql.constants import Capability, Command, Status
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import RemoteProtocolError, ServerError
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import ERROR_HEADER, Ok, build_ok
from wolfscale.mysql.tracker import ResponseTracker
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.response import Rewriter, without_tracking
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import is_interruption
from wolfscale.proxy.execution.declines import Decline, decline_of_replica
from wolfscale.proxy.execution.outcomes import MAY_ROLL_BACK
from wolfscale.proxy.execution.prepared import PreparedStatements, preparing
from wolfscale.proxy.execution.prepared_requests import executed_in_place
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.relay.destinations import A_PLAIN_READ, NO_TEXTS, Destinations
from wolfscale.proxy.relay.postponed import LONGEST_SET_BYTES, PostponedAnswers, Postponing
from wolfscale.proxy.relay.preparing import Preparing
from wolfscale.proxy.relay.verdict import BROKEN, DONE, HAND_OVER, HOLD, REPLAY, SEND, UNKNOWN, Verdict
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.statement import Kind, Statement, leaves_next_transaction
from wolfscale.proxy.state.routing import beginning
from wolfscale.proxy.statistics import Statistics

_QUERY = int(Command.QUERY)
_STMT_EXECUTE = int(Command.STMT_EXECUTE)
_STMT_PREPARE = int(Command.STMT_PREPARE)
_STMT_CLOSE = int(Command.STMT_CLOSE)
_PING = int(Command.PING)
_STATE_CHANGED = int(Status.SESSION_STATE_CHANGED)
_NO_BACKSLASH_ESCAPES = int(Status.NO_BACKSLASH_ESCAPES)
_READ = Kind.READ
_TRANSACTION = Kind.TRANSACTION
_SETTINGS = Kind.SETTINGS
_CLOSING = frozenset({Errno.CONNECTION_KILLED, Errno.SERVER_SHUTDOWN})


class FastPath:
    """The decisions for one session.

    Attributes:
        connection: has the command that is under way.
        statement: that command's.
        command: its first byte.
        data: what is to be passed on.
        sent: whether any of the response was passed on before.
        rewriter: takes session tracking out of that response; None where nothing needs taking out.
        since: when the newest command began, or ended if it has, by the monotonic clock.
    """

    __slots__ = (
        "_asked",
        "_begins",
        "_capabilities",
        "_classifier",
        "_consistency",
        "_deprecates_eof",
        "_destinations",
        "_earlier",
        "_facts",
        "_journal",
        "_may_lag",
        "_postponed_answers",
        "_postponing",
        "_prepared",
        "_preparing",
        "_rewrites",
        "_runner",
        "_seen",
        "_settings",
        "_statistics",
        "_tracker",
        "_turned",
        "_views",
        "_wrote",
        "command",
        "connection",
        "data",
        "rewriter",
        "sent",
        "since",
        "statement",
    )

    def __init__(
        self,
        *,
        client_capabilities: int,
        runner: Runner,
        prepared: PreparedStatements,
        classifier: Classifier,
        statistics: Statistics,
        views: Views,
    ) -> None:
        self._capabilities = client_capabilities
        self._rewrites = not client_capabilities & Capability.SESSION_TRACK
        self._deprecates_eof = bool(client_capabilities & Capability.DEPRECATE_EOF)
        self._runner = runner
        self._settings = runner.settings
        self._facts = runner.facts
        self._journal = runner.journal
        self._consistency = runner.consistency
        self._earlier = runner.earlier
        self._prepared = prepared
        self._classifier = classifier
        self._destinations = Destinations(runner, classifier)
        self._statistics = statistics
        self._views = views
        self._seen: View | None = None
        self._may_lag = runner.bounds.max_lag > 0
        self._wrote = False
        """Whether the leader has answered since the destinations were looked for."""
        self._turned = False
        """Whether a transaction has begun or ended since."""
        self._begins: bytes | None = None
        self._preparing = Preparing(prepared)
        self._postponing = Postponing(runner, client_capabilities)
        self._postponed_answers: PostponedAnswers | None = None
        """Still to come before the response that is under way."""
        self.connection: BackendConnection | None = None
        self._tracker: ResponseTracker | None = None
        self.statement = A_PLAIN_READ
        self.command = 0
        self.data: bytes | bytearray = b""
        self.sent = False
        self.rewriter: Rewriter | None = None
        self.since = 0.0
        self._asked: bytes = b""

    @property
    def text(self) -> bytes:
        """The text of the command that is under way."""
        return self._asked[5:] if self.command == _QUERY else self._asked

    def look_again(self) -> None:
        """Something may have changed beside the fast path: the session's task has run, a connection broke."""
        self._seen = None
        # The task may have chosen another server to read from, which has views of its own.
        self._views = self._runner.views

    def request(self, data: bytes) -> Verdict:
        """A command has come.

        Args:
            data: one whole packet with its header, shorter than `MAX_PACKET_PAYLOAD`.

        Returns:
            SEND: `data` goes to `connection`; DONE: it is the answer; HAND_OVER.
        """
        # A command's number is 0; the session's task puts right what is not.
        if len(data) < 5 or data[3]:
            return HAND_OVER
        if self._views.current is not self._seen:
            self._look()
        destinations = self._destinations
        code = data[4]
        prepared = None
        if code == _QUERY:
            statement = destinations.texts.find(data[5:])
            if statement is None:
                return self._set(data[5:])
            self._classifier.hits += 1
        elif code == _STMT_EXECUTE:
            prepared = self._prepared.find(data[5:9])
            if prepared is None:
                return HAND_OVER
            statement = prepared.statement
        elif code == _STMT_PREPARE and destinations.texts is not NO_TEXTS:
            statement = destinations.preparable.find(data[5:])
            if statement is None:
                return HAND_OVER
            self._classifier.hits += 1
        elif code == _STMT_CLOSE and len(data) == 9:
            self.data = b""
            closed = self._prepared.close_at_once(int.from_bytes(data[5:], "little"))
            return DONE if closed else HAND_OVER
        elif code == _PING and len(data) == 5:
            return self._pong()
        else:
            return HAND_OVER
        if destinations.found_rows_kept and (statement.asks or not statement.keeps_found_rows):
            return HAND_OVER
        kind = statement.kind
        if kind is _READ and (self._turned or (self._wrote and not destinations.leader_reads)):
            self._look()
        if kind is _READ and not destinations.leader_reads:
            connection = destinations.reader
            progress = self._views.progress
            if destinations.follows and self._consistency.is_behind(progress.applied_sequence):
                return HAND_OVER
            if self._may_lag and self._runner.bounds.lags(progress):
                return HAND_OVER
        else:
            connection = destinations.writer if statement.relayable else None
        if connection is None:
            return self._set(data[5:]) if kind is _SETTINGS and code == _QUERY else HAND_OVER
        if code == _STMT_PREPARE:
            if not self._preparing.begin(statement, data[5:]):
                return HAND_OVER
            statement = preparing(statement)
            kind = statement.kind
        elif kind is _TRANSACTION and not self._facts.in_transaction:
            text = data[5:] if prepared is None else prepared.sql
            ok = self._postponing.control(connection, statement, text)
            if ok is not None:
                self._note_turn()
                self._count(connection)
                return self._answer(ok)
        if kind is not _READ:
            connection.committed_before = self._views.progress.committed_sequence
        if prepared is not None:
            executed = executed_in_place(data, prepared, connection)
            if executed is None:
                return HAND_OVER
            data = executed
            self._asked = prepared.sql
        else:
            self._asked = data
        self.data = data
        self._begins = beginning(statement, data[4:]) if kind is _TRANSACTION and code == _QUERY else None
        self.begin(code, statement, connection)
        if connection.postponed:
            self._postponed_answers = PostponedAnswers(connection, len(connection.postponed))
            self.data = connection.take_postponed() + data
        return SEND

    def begin(self, code: int, statement: Statement, connection: BackendConnection) -> None:
        """A command is sent: its response is followed from now on."""
        self.since = connection.used = monotonic()
        self.command = code
        self.statement = statement
        self.connection = connection
        self.sent = False
        self._postponed_answers = None
        tracker = self._tracker = connection.tracker
        tracker.begin(code, statement.head)
        self._runner.last = connection
        self.rewriter = None
        if self._rewrites and (self._deprecates_eof or not statement.one_result) and code != _STMT_PREPARE:
            self.rewriter = Rewriter(connection.capabilities, self._capabilities)

    def _look(self) -> None:
        self._seen = self._views.current
        self._wrote = self._turned = False
        self._destinations.look(self._views)

    def _note_turn(self) -> None:
        """A transaction has begun or ended: that matters to writes only if the leader takes no new ones."""
        view = self._views.current
        self._turned = True
        if view.ending or not view.writable:
            self._seen = None

    def _pong(self) -> Verdict:
        """The proxy is alive; of what lives on the leader's server, that has to say so itself."""
        if self._facts.is_pinned_by_transaction or self._journal.lives_on_leader:
            return HAND_OVER
        return self._answer(build_ok(Ok(status=self._runner.settings.status), self._capabilities))

    def _set(self, sql: bytes) -> Verdict:
        destinations = self._destinations
        connection = destinations.writer or destinations.reader
        if connection is None or destinations.texts is NO_TEXTS:
            return HAND_OVER
        ok, known = None, self._classifier.settings.find(sql)
        if known is not None:
            ok = self._postponing.repeat(connection, sql, known)
        elif sql[:3].upper() == b"USE":
            ok = self._postponing.use(connection, sql)
        elif destinations.writer is not None and len(sql) < LONGEST_SET_BYTES:
            ok = self._postponing.set_autocommit(destinations.writer, sql)
        if ok is None:
            return HAND_OVER
        self._seen = None
        self._count(connection)
        return self._answer(ok)

    def _count(self, connection: BackendConnection) -> None:
        if connection.leader:
            self._statistics.leader_statements += 1
        else:
            self._statistics.local_statements += 1
        self._statistics.relayed_statements += 1

    def _answer(self, ok: bytes) -> Verdict:
        self.since = monotonic()
        self.data = packet(ok, 1)
        return DONE

    def response(self, data: bytes) -> Verdict:
        """A server has sent something.

        Returns:
            SEND or DONE: `data` goes to the client. HOLD or HAND_OVER: it does later. REPLAY, UNKNOWN,
            BROKEN: it does not.
        """
        tracker, connection = self._tracker, self.connection
        assert tracker is not None
        assert connection is not None
        if self._postponed_answers is not None:
            try:
                data = self._postponed_answers.feed(data)
            except ServerError as refusal:
                return self._not_begun(refusal)
            if not data:
                self.data = data
                return SEND
            self._postponed_answers = None
        try:
            end = tracker.feed(data)
        except RemoteProtocolError:
            return self.lost()
        if end < len(data):
            # Nobody asked for more: the server says that it closes, and why. That is for no one to read.
            data = data[:end]
            connection.closed = True
            self._seen = None
        if self.command == _STMT_PREPARE:
            return self._answer_preparing(connection, data)
        if self.rewriter is not None:
            data = self.rewriter.feed(data)
        self.data = data
        if not tracker.done:
            return HAND_OVER if tracker.awaiting_client else SEND
        if connection.leader:
            return self._conclude()
        error = tracker.error
        if error is not None and not self.sent and self._is_declined_locally(error):
            return REPLAY
        self._statistics.local_statements += 1
        return self._done()

    def _answer_preparing(self, connection: BackendConnection, data: bytes | bytearray) -> Verdict:
        error = connection.tracker.error
        if error is not None:
            is_passed_on = self._runner.answers.is_passed_on
            if is_passed_on(connection, error) if connection.leader else self._is_declined_locally(error):
                return REPLAY
        self.data = self._preparing.answer(connection, data)
        if not connection.tracker.done:
            return SEND
        self._count(connection)
        if connection is not self._earlier.only:
            self._earlier.note(connection, self.statement, prepares=True)
        self.since = monotonic()
        self._asked = b""
        self.connection = None
        return DONE

    def _not_begun(self, error: ServerError) -> Verdict:
        """What was postponed has failed, and what follows it may have run all the same."""
        assert self.connection is not None
        self.connection.closed = True
        self._seen = None
        # A server that closes the connection has read nothing more from it.
        return REPLAY if error.errno in _CLOSING else BROKEN

    def _is_declined_locally(self, error: ServerError) -> bool:
        # The task will hear the same, count it, and ask the leader.
        reason = decline_of_replica(error)
        if reason is Decline.MISSING_TABLE:
            return self._runner.connections.writer is not None
        return reason is Decline.MISJUDGED or reason is Decline.EXPIRED_PASSWORD

    def _done(self) -> Verdict:
        self._statistics.relayed_statements += 1
        if self.connection is not self._earlier.only:
            assert self.connection is not None
            self._earlier.note(self.connection, self.statement)
        self.since = monotonic()
        self._asked = b""
        if self._rewrites and self.rewriter is None:
            assert self.connection is not None
            self.data = without_tracking(self.connection, self.data, self._capabilities)
        self.connection = None
        return DONE

    def _conclude(self) -> Verdict:
        """The leader has answered. What is not plainly without a consequence is left to the task."""
        writer, tracker, statement = self.connection, self._tracker, self.statement
        assert writer is not None
        assert tracker is not None
        changes, error, status = tracker.changes, tracker.error, tracker.status
        if changes is not None and (changes.schema is not None or changes.variables):
            return HAND_OVER
        gtid = changes.gtid if changes is not None else None
        facts = self._facts
        if error is not None:
            if self._runner.answers.is_passed_on(writer, error) and not facts.dies_with_connection:
                # Of several statements, the ones before may have been carried out.
                if self.sent or not (statement.one_result or self.data[4] == ERROR_HEADER):
                    return HAND_OVER
                return UNKNOWN if is_interruption(error) else REPLAY
            if (
                gtid is not None
                or not statement.one_result
                or (facts.in_transaction and error.errno in MAY_ROLL_BACK)
            ):
                return HAND_OVER
        elif bool(status & _NO_BACKSLASH_ESCAPES) == self._settings.mode.backslash_escapes:
            return HAND_OVER
        outcomes = self._runner.outcomes
        if gtid is None:
            if statement.may_write and status & _STATE_CHANGED and error is None:
                return HAND_OVER  # a response with rows has no room for its GTID: it must be asked for
        elif not outcomes.is_committed(writer, gtid):
            return HOLD
        before = facts.in_transaction, facts.autocommit
        outcomes.note_transaction(status, error, self._begins)
        if facts.next_transaction and error is None and not leaves_next_transaction(statement, self.text):
            facts.next_transaction = ()
            self._seen = None
        writer.last_insert_id = tracker.last_insert_id or writer.last_insert_id
        outcomes.note_committed(writer, statement, gtid, error)
        self._statistics.leader_statements += 1
        if before == (facts.in_transaction, facts.autocommit):
            self._wrote = True
        else:
            self._note_turn()
        return self._done()

    def release(self) -> Verdict:
        """Decide again about a response that is held: DONE, HOLD, or HAND_OVER since its term has ended."""
        writer = self.connection
        assert writer is not None
        verdict = self._conclude()
        if verdict is HOLD and writer.term != self._views.current.term:
            return HAND_OVER
        return verdict

    def lost(self) -> Verdict:
        """The connection broke: REPLAY, UNKNOWN or BROKEN."""
        connection = self.connection
        assert connection is not None
        connection.closed = True
        self._seen = None
        if self.sent:
            return BROKEN
        if not connection.leader:
            return REPLAY
        if self._runner.outcomes.can_run_again(self.statement):
            self._runner.runs_again = True
            return REPLAY
        return UNKNOWN
