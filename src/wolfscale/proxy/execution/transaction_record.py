"""The proxy records the statements of an open transaction and their responses, to replay them if need be.

The relay and the session's task call `begin`, `feed` and `end` for each command of the client, on either
connection. The proxy's own queries do not pass here. A record is either complete or discarded.
"""

import msgspec

from wolfscale.mysql.constants import Command, Status
from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.consequences import MAY_ROLL_BACK
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.head_start import HeadStart
from wolfscale.proxy.execution.prepared_requests import Prepared
from wolfscale.proxy.rules.statement import Effect, Kind, Statement
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.response_checksum import ResponseChecksum, Summary
from wolfscale.proxy.state.settings_journal import ONE_SHOT_VARIABLES, SettingsJournal, names_of

MAX_BYTES = 1 << 20
"""A transaction is not replayed if its statements take more memory than this."""
STEP_BYTES = 256
"""Each statement counts this much beside its text, and so does each token that is kept of a SET."""
RAW_BYTES = 64 << 10
"""This much of a transaction's responses is kept as it came, so most transactions compute no checksum."""

_RECORDED = frozenset({Command.QUERY, Command.STMT_EXECUTE, Command.STMT_BULK_EXECUTE, Command.INIT_DB})
_IGNORED = frozenset({Command.STMT_PREPARE, Command.FIELD_LIST, Command.STATISTICS})
_STATE_CHANGED = int(Status.SESSION_STATE_CHANGED)
_READ, _WRITE, _TRANSACTION = Kind.READ, Kind.WRITE, Kind.TRANSACTION
_WITHOUT_TABLES = (Kind.TRANSACTION, Kind.SETTINGS, Kind.DIAGNOSTICS)


class Step(msgspec.Struct, gc=False):
    """A step is one command of a transaction, with its response.

    Attributes:
        statement: the statement's classification.
        payload: the command, after the proxy's rewrites.
        prepared: the prepared statement that the command executes, which may be closed by now; or None.
        prepared_sql: the SQL of that statement at this execution.
        types: the parameter types of that statement at this execution.
        response: the response, or its summary.
    """

    statement: Statement
    payload: bytes
    prepared: Prepared | None = None
    prepared_sql: bytes = b""
    types: bytes = b""
    response: bytes | Summary = b""

    @property
    def sql(self) -> bytes:
        """Return the SQL that the command runs."""
        return self.prepared_sql or self.payload[1:]

    def summarize(self, checksum: ResponseChecksum) -> Summary:
        """Return the summary of a response to this command that a checksum has been fed."""
        return checksum.summary(writes=self.statement.kind is _WRITE, binary=self.prepared is not None)

    def expected(self, capabilities: int) -> Summary:
        """Return the summary of the response that the client got."""
        if isinstance(self.response, Summary):
            return self.response
        checksum = ResponseChecksum(capabilities)
        checksum.feed(self.response)
        return self.summarize(checksum)


class Transaction(msgspec.Struct):
    """This object holds all that is needed to run a transaction again.

    Attributes:
        opening: the commands that precede the steps: SET TRANSACTION, and a deferred BEGIN.
        last_insert_id: LAST_INSERT_ID() before the first step.
        writer: the leader connection on which the transaction is open.
        committed_before: a GTID sequence that was committed before the first step ran there.
        gtid_before: the last GTID of that connection at that time.
        steps: the commands whose responses the client has got.
        settings: the session's settings before the first step; None if no step has changed them.
        may_have_logged: whether a step may have changed a non-transactional table, which is logged at once.
        replays: the number of replays that were begun.
        size_bytes: the memory that counts against `MAX_BYTES`.
        raw_bytes: the memory that counts against `RAW_BYTES`.
    """

    opening: tuple[bytes, ...]
    last_insert_id: int
    writer: BackendConnection
    committed_before: int
    gtid_before: str
    steps: list[Step] = []
    settings: SettingsJournal | None = None
    may_have_logged: bool = False
    replays: int = 0
    size_bytes: int = 0
    raw_bytes: int = 0

    @property
    def only_reads(self) -> bool:
        """Return whether the transaction's SQL shows no write and no locking read."""
        return all(step.statement.kind in (_READ, *_WITHOUT_TABLES) for step in self.steps)


class TransactionRecord:
    """A transaction record follows the commands of one session.

    Attributes:
        running: the recorded command whose response is awaited, or None.
    """

    __slots__ = (
        "_checksum",
        "_connections",
        "_enabled",
        "_facts",
        "_head_start",
        "_number",
        "_response",
        "_transaction",
        "running",
    )

    def __init__(
        self, connections: Connections, facts: RoutingFacts, head_start: HeadStart, *, enabled: bool
    ) -> None:
        self.running: Step | None = None
        self._connections = connections
        self._facts = facts
        self._head_start = head_start
        self._enabled = enabled
        self._transaction: Transaction | None = None
        self._number = 0
        """This is the `RoutingFacts.transaction_number` that is followed, even if its record is discarded."""
        self._response = b""
        self._checksum: ResponseChecksum | None = None

    @property
    def transaction(self) -> Transaction | None:
        """Return the transaction that is open or has just been lost, or None if it cannot be replayed."""
        return self._transaction if self._number == self._facts.transaction_number else None

    def discard(self) -> None:
        """Give up the record of the current transaction, which will then not be replayed."""
        self._transaction = self.running = self._checksum = None
        self._response = b""

    def begin(self, statement: Statement, payload: bytes, prepared: Prepared | None) -> None:
        """Record a command that is about to be sent, in place of one whose response the client did not get.

        Args:
            statement: the statement's classification.
            payload: the command.
            prepared: the prepared statement that it executes, or None.
        """
        facts, transaction = self._facts, self._transaction
        self.running = None
        if not facts.in_transaction:
            self._number = facts.transaction_number + 1
            may_open = statement.begins or not facts.autocommit
            transaction = self._transaction = self._open(facts.next_transaction) if may_open else None
        elif (
            self._number != facts.transaction_number
            or (transaction is not None and not (transaction.steps or transaction.replays))
            # A BEGIN alone moves to the next leader without a replay.
            or (facts.unused_begin and transaction and transaction.writer is not self._connections.writer)
        ):
            self._number = facts.transaction_number
            transaction = self._transaction = self._open(facts.opening)
        if transaction is None or payload[0] in _IGNORED:
            return
        is_plain = statement.relayable and (statement.kind is _READ or statement.kind is _WRITE)
        if payload[0] not in _RECORDED or not (
            is_plain or _is_replayable(statement, payload if prepared is None else prepared.sql, facts)
        ):
            self.discard()
            return
        self._response, self._checksum = b"", None
        if prepared is None:
            self.running = Step(statement, payload)
        else:
            self.running = Step(statement, payload, prepared, prepared.sql, prepared.types)

    def _open(self, opening: tuple[bytes, ...]) -> Transaction | None:
        writer = self._connections.writer
        if writer is None or not self._enabled or self._facts.local_transaction:
            return None
        committed = self._connections.backends.views.progress.committed_sequence
        return Transaction(opening, writer.last_insert_id, writer, committed, writer.last_gtid)

    def feed(self, data: bytes | bytearray) -> None:
        """Record the next bytes of the response, as the server has sent them."""
        transaction = self._transaction
        if transaction is None or self.running is None:
            return
        if self._checksum is not None:
            self._checksum.feed(data)
            return
        self._response += data
        if transaction.raw_bytes + len(self._response) > RAW_BYTES:
            self._checksum = ResponseChecksum(transaction.writer.capabilities)
            self._checksum.feed(self._response)
            self._response = b""

    def keep_settings(self, journal: SettingsJournal) -> None:
        """Save the settings with which the transaction began, before a response changes them."""
        if self._transaction is not None and self._transaction.settings is None:
            if journal.lives_on_leader:
                self.discard()
            else:
                self._transaction.settings = journal.copy()

    def end(self, connection: BackendConnection, status: int, error: ServerError | None) -> None:
        """Record that the client gets the response, which has been applied to the session.

        Args:
            connection: the connection that has responded.
            status: the response's status flags.
            error: the error with which the response ends, or None.
        """
        step, transaction = self.running, self._transaction
        if not self._facts.in_transaction:
            self._number = 0
            if transaction is not None:
                self.discard()
            return
        if step is None or transaction is None:
            return
        statement = step.statement
        transaction.size_bytes += STEP_BYTES + len(step.payload) + len(step.prepared_sql) + len(step.types)
        for assignment in statement.assignments:
            transaction.size_bytes += STEP_BYTES * len(assignment.tokens)
        if (
            transaction.size_bytes > MAX_BYTES
            # With completion_type = CHAIN, the transaction that is open now is another one.
            or statement.commit
            or statement.rollback
            # A timeout or a KILL would not happen again.
            or (error is not None and error.errno in MAY_ROLL_BACK)
        ):
            self.discard()
            return
        if (error is not None or status & _STATE_CHANGED) and connection.leader:
            transaction.may_have_logged |= may_log(statement)
        if statement.kind is _WRITE and (connection.tracker.last_insert_id or connection.tracker.columns):
            self._head_start.has_seen_ids = True
        step.response = self._response if self._checksum is None else step.summarize(self._checksum)
        transaction.raw_bytes += len(self._response)
        transaction.steps.append(step)
        self.running = self._checksum = None


def may_log(statement: Statement) -> bool:
    """Return whether a statement may change a non-transactional table, if only through a view's function."""
    return statement.kind not in _WITHOUT_TABLES


def _is_replayable(statement: Statement, sql: bytes, facts: RoutingFacts) -> bool:
    """Return whether a rollback undoes a statement, and a replay restores what it leaves in the session."""
    kind = statement.kind
    if kind is _TRANSACTION:
        if statement.begins and b"SNAPSHOT" in sql.upper():
            return False  # the client has chosen its moment, perhaps for several connections
        return statement.commit or not (statement.may_commit and facts.in_transaction)
    return not (
        statement.may_commit
        or statement.begins  # XA START
        or statement.sets_globals
        or statement.effects not in (Effect.NONE, Effect.USER_VARIABLES)
        # The replay's own queries change ROW_COUNT() and the like, which only a response would reveal.
        or (statement.asks and (kind is not Kind.DIAGNOSTICS or statement.effects))
        # The journal has the values that the old leader computed.
        or (kind is not Kind.SETTINGS and names_of(statement.assignments))
        or any(assignment.name in ONE_SHOT_VARIABLES for assignment in statement.assignments)
    )
