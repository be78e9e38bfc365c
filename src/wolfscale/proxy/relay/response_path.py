"""The fast path's half that follows a response: is it only passed on, and what does its end mean?"""

from time import monotonic

from wolfscale.mysql.constants import Capability, Command, Status
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import RemoteProtocolError, ServerError
from wolfscale.mysql.results import ERROR_HEADER
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.response import Rewriter, without_tracking
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import is_interruption
from wolfscale.proxy.execution.declines import Decline, decline_of_replica
from wolfscale.proxy.execution.outcomes import MAY_ROLL_BACK
from wolfscale.proxy.execution.prepared import PreparedStatements
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.relay.destinations import A_PLAIN_READ
from wolfscale.proxy.relay.postponed import PostponedAnswers
from wolfscale.proxy.relay.preparing import Preparing
from wolfscale.proxy.relay.verdict import BROKEN, DONE, HAND_OVER, HOLD, REPLAY, SEND, UNKNOWN, Verdict
from wolfscale.proxy.rules.statement import Kind, Statement, leaves_next_transaction
from wolfscale.proxy.statistics import Statistics

_QUERY = int(Command.QUERY)
_STMT_PREPARE = int(Command.STMT_PREPARE)
_STATE_CHANGED = int(Status.SESSION_STATE_CHANGED)
_NO_BACKSLASH_ESCAPES = int(Status.NO_BACKSLASH_ESCAPES)
_IN_TRANS = int(Status.IN_TRANS)
_AUTOCOMMIT = int(Status.AUTOCOMMIT)
_OF_SESSION = _IN_TRANS | _AUTOCOMMIT | _STATE_CHANGED | _NO_BACKSLASH_ESCAPES
"""The flags of a status that the proxy draws consequences from."""
_TRANSACTION = Kind.TRANSACTION
_CLOSING = frozenset({Errno.CONNECTION_KILLED, Errno.SERVER_SHUTDOWN})


class ResponsePath:
    """The decisions about one session's responses; see `FastPath` for those about its commands.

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
        "_deprecates_eof",
        "_earlier",
        "_facts",
        "_outcomes",
        "_postponed_answers",
        "_preparing",
        "_rewrites",
        "_runner",
        "_seen",
        "_settings",
        "_statistics",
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
        statistics: Statistics,
        views: Views,
    ) -> None:
        self._capabilities = client_capabilities
        self._rewrites = not client_capabilities & Capability.SESSION_TRACK
        self._deprecates_eof = bool(client_capabilities & Capability.DEPRECATE_EOF)
        self._runner = runner
        self._settings = runner.settings
        self._facts = runner.facts
        self._earlier = runner.earlier
        self._outcomes = runner.outcomes
        self._statistics = statistics
        self._views = views
        self._seen: View | None = None
        """The view by which the session's destinations were looked for; None: they have to be again."""
        self._wrote = False
        """Whether the leader has answered since."""
        self._turned = False
        """Whether a transaction has begun or ended since."""
        self._begins: bytes | None = None
        self._preparing = Preparing(prepared)
        self._postponed_answers: PostponedAnswers | None = None
        """Still to come before the response that is under way."""
        self.connection: BackendConnection | None = None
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

    def begin(self, code: int, statement: Statement, connection: BackendConnection) -> None:
        """A command is sent: its response is followed from now on."""
        self.since = connection.used = monotonic()
        self.command = code
        self.statement = statement
        self.connection = connection
        self.sent = False
        self._postponed_answers = None
        connection.tracker.begin(code, statement.head)
        self._runner.last = connection
        self.rewriter = None
        if self._rewrites and (self._deprecates_eof or not statement.one_result) and code != _STMT_PREPARE:
            self.rewriter = Rewriter(connection.capabilities, self._capabilities)

    def _note_turn(self) -> None:
        """A transaction has begun or ended: that matters to writes only if the leader takes no new ones."""
        view = self._views.current
        self._turned = True
        if view.ending or not view.writable:
            self._seen = None

    def _count(self, connection: BackendConnection) -> None:
        if connection.leader:
            self._statistics.leader_statements += 1
        else:
            self._statistics.local_statements += 1
        self._statistics.relayed_statements += 1

    def response(self, data: bytes) -> Verdict:
        """A server has sent something.

        Returns:
            SEND or DONE: `data` goes to the client. HOLD or HAND_OVER: it does later. REPLAY, UNKNOWN,
            BROKEN: it does not.
        """
        connection = self.connection
        assert connection is not None
        tracker = connection.tracker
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
            return self._conclude(connection)
        error = tracker.error
        if error is not None and not self.sent and self._is_declined_locally(error):
            return REPLAY
        self._statistics.local_statements += 1
        return self._done(connection)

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

    def _done(self, connection: BackendConnection) -> Verdict:
        self._statistics.relayed_statements += 1
        if connection is not self._earlier.only:
            self._earlier.note(connection, self.statement)
        self.since = monotonic()
        self._asked = b""
        if self._rewrites and self.rewriter is None and connection.tracker.status & _STATE_CHANGED:
            self.data = without_tracking(connection, self.data, self._capabilities)
        self.connection = None
        return DONE

    def _conclude(self, writer: BackendConnection) -> Verdict:
        """The leader has answered. What is not plainly without a consequence is left to the task."""
        tracker, statement = writer.tracker, self.statement
        changes, error, status = tracker.changes, tracker.error, tracker.status
        facts, outcomes = self._facts, self._outcomes
        if (
            facts.in_transaction
            and status & _OF_SESSION == (_IN_TRANS | _AUTOCOMMIT if facts.autocommit else _IN_TRANS)
            and changes is None
            and error is None
            and statement.kind is not _TRANSACTION
            and self._settings.mode.backslash_escapes
            and not facts.next_transaction
        ):
            # Most answers are such: the transaction goes on, and the session is as it was.
            outcomes.note_uncommitted(writer, self._views.progress.committed[0])
            self._statistics.leader_statements += 1
            self._wrote = True
            return self._done(writer)
        if changes is not None and (changes.schema is not None or changes.variables):
            return HAND_OVER
        gtid = changes.gtid if changes is not None else None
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
        if gtid is None:
            if statement.may_write and status & _STATE_CHANGED and error is None:
                return HAND_OVER  # a response with rows has no room for its GTID: it must be asked for
        elif not outcomes.is_committed(writer, gtid):
            return HOLD
        in_transaction, autocommit = facts.in_transaction, facts.autocommit
        outcomes.note_transaction(status, error, self._begins)
        if facts.next_transaction and error is None and not leaves_next_transaction(statement, self.text):
            facts.next_transaction = ()
            self._seen = None
        writer.last_insert_id = tracker.last_insert_id or writer.last_insert_id
        outcomes.note_committed(writer, statement, gtid, error)
        self._statistics.leader_statements += 1
        if facts.in_transaction is in_transaction and facts.autocommit is autocommit:
            self._wrote = True
        else:
            self._note_turn()
        return self._done(writer)

    def release(self) -> Verdict:
        """Decide again about a response that is held: DONE, HOLD, or HAND_OVER if no commit is to come."""
        writer = self.connection
        assert writer is not None
        verdict = self._conclude(writer)
        view = self._views.current
        if verdict is HOLD and (writer.term != view.term or view.cut_off):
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
        if self._outcomes.can_run_again(self.statement):
            self._runner.runs_again = True
            return REPLAY
        return UNKNOWN
