"""The proxy records the statements of an open transaction and their responses, to replay them if need be.

A record gets each command of the client, on either connection, but not the proxy's own queries. It is either
complete or discarded.
"""

import msgspec

from wolfscale.mysql.constants import Command
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.rules.statement import Effect, Kind, Statement, Trait
from wolfscale.proxy.state.hidden_state import InsertId
from wolfscale.proxy.state.prepared_statement import Prepared
from wolfscale.proxy.state.response_checksum import ResponseChecksum, Summary
from wolfscale.proxy.state.settings_journal import ONE_SHOT_VARIABLES, SettingsJournal, names_of
from wolfscale.proxy.state.transaction.response import MAY_ROLL_BACK, Response
from wolfscale.proxy.state.user_variables import NONE_CERTAIN, CertainVariables

MAX_BYTES = 1 << 20
"""A transaction is not replayed if its statements take more memory than this."""
STEP_BYTES = 256
"""Each statement counts this much beside its text, and so does each token that is kept of a SET."""
RAW_BYTES = 64 << 10
"""This much of a transaction's responses is kept as it came, so most transactions compute no checksum."""

_RECORDED = frozenset({Command.QUERY, Command.STMT_EXECUTE, Command.STMT_BULK_EXECUTE, Command.INIT_DB})
_IGNORED = frozenset({Command.STMT_PREPARE, Command.FIELD_LIST, Command.STATISTICS})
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
        lost_servers: the number of servers that were lost while they ran the command.
    """

    statement: Statement
    payload: bytes
    prepared: Prepared | None = None
    prepared_sql: bytes = b""
    types: bytes = b""
    response: bytes | Summary = b""
    lost_servers: int = 0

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


class Record(msgspec.Struct):
    """A record holds all that is needed to run a transaction again. Only its methods change it.

    Attributes:
        opening: the commands that precede the steps: SET TRANSACTION and BEGIN.
        last_insert_id: LAST_INSERT_ID() before the first step.
        writer: the leader connection on which the transaction is open.
        committed_before: a GTID sequence that was committed before the first step ran there.
        gtid_before: the last GTID of that connection at that time.
        steps: the commands whose responses the client has got.
        settings: the session's settings before the first step; None if no step has changed them.
        variables: the user variables that were certain before the first step.
        may_have_logged: whether a step may have changed a non-transactional table, which is logged at once.
        replays: the number of replays that were begun.
        size_bytes: the memory that counts against `MAX_BYTES`.
        raw_bytes: the memory that counts against `RAW_BYTES`.
        running: the command whose response is awaited, or None.
    """

    opening: tuple[bytes, ...]
    last_insert_id: InsertId
    writer: BackendConnection
    committed_before: int
    gtid_before: str
    steps: list[Step] = []
    settings: SettingsJournal | None = None
    variables: CertainVariables = NONE_CERTAIN
    may_have_logged: bool = False
    replays: int = 0
    size_bytes: int = 0
    raw_bytes: int = 0
    running: Step | None = None
    _response: bytes = b""
    _checksum: ResponseChecksum | None = None

    @property
    def only_reads(self) -> bool:
        """Return whether the transaction's SQL shows no write and no locking read."""
        return all(step.statement.kind in (_READ, *_WITHOUT_TABLES) for step in self.steps)

    def begin(self, statement: Statement, payload: bytes, prepared: Prepared | None) -> bool:
        """Add a command, in place of an unfinished one; return False if it cannot be replayed."""
        self.running, self._response, self._checksum = None, b"", None
        if payload[0] in _IGNORED:
            return True
        if prepared is None:
            self.running = Step(statement, payload)
        else:
            self.running = Step(statement, payload, prepared, prepared.sql, prepared.types)
        is_safe = statement.relayable and (statement.kind is _READ or statement.kind is _WRITE)
        return payload[0] in _RECORDED and (is_safe or is_replayable(statement))

    def feed(self, data: bytes | bytearray) -> None:
        """Add the next bytes of the response, as the server has sent them."""
        if self.running is None:
            return
        if self._checksum is not None:
            self._checksum.feed(data)
            return
        self._response += data
        if self.raw_bytes + len(self._response) > RAW_BYTES:
            self._checksum = ResponseChecksum(self.writer.capabilities)
            self._checksum.feed(self._response)
            self._response = b""

    def end(self, response: Response) -> bool:
        """Complete the command whose response the client gets; return False if it cannot be replayed."""
        step, error = self.running, response.error
        if step is None:
            return True
        statement = step.statement
        self.size_bytes += STEP_BYTES + len(step.payload) + len(step.prepared_sql) + len(step.types)
        for assignment in statement.assignments:
            self.size_bytes += STEP_BYTES * len(assignment.tokens)
        if (
            self.size_bytes > MAX_BYTES
            # The transaction that is open now is a chained one.
            or (statement.kind is _TRANSACTION and Trait.ENDS_TRANSACTION in statement.traits)
            # A timeout or a KILL would not happen again.
            or (error is not None and error.errno in MAY_ROLL_BACK)
        ):
            return False
        self.may_have_logged |= response.may_have_logged and may_log(statement)
        step.response = self._response if self._checksum is None else step.summarize(self._checksum)
        self.raw_bytes += len(self._response)
        self.steps.append(step)
        self.running = self._checksum = None
        return True

    def keep_variables(self, journal: SettingsJournal) -> None:
        """Save the user variables that are certain before the first step; a replay keeps the earlier ones."""
        if not self.replays:
            self.variables = journal.user_variables.certain()

    def keep_settings(self, journal: SettingsJournal) -> bool:
        """Save the settings before their first change; return False if a replay could not restore them."""
        if self.settings is None and not journal.lives_on_leader:
            self.settings = journal.copy()
        return self.settings is not None

    def on_replay(self) -> None:
        """Note that a replay begins, so the command that was under way gets no response."""
        self.replays += 1
        if self.running is not None:
            self.may_have_logged |= may_log(self.running.statement)

    def on_moved(self, writer: BackendConnection, committed: int) -> None:
        """Note the connection on which the steps run again, and a GTID sequence that is committed by now."""
        self.writer, self.committed_before = writer, committed
        self.gtid_before, self.may_have_logged = "", True


def may_log(statement: Statement) -> bool:
    """Return whether a statement may change a non-transactional table, if only through a view's function."""
    return statement.kind not in _WITHOUT_TABLES


def is_replayable(statement: Statement) -> bool:
    """Return whether a rollback undoes a statement, and a replay restores what it leaves in the session."""
    kind = statement.kind
    if kind is _TRANSACTION:
        return statement.commit or not statement.may_commit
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
