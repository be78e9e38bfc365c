"""`Transaction` is the state machine that owns a session's transaction. It does no I/O.

The server says whether a transaction is open, and which characteristics the next one has. The statement's
classification adds only what no response shows, and errs towards the leader and towards error 1213.
"""

from msgspec.structs import replace

from wolfscale.mysql.constants import Command, Status
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.rules.statement import Kind, Statement, Trait
from wolfscale.proxy.sql.set_statement import CHARACTERISTICS, Scope
from wolfscale.proxy.state.hidden_state import InsertId
from wolfscale.proxy.state.prepared_statement import Prepared
from wolfscale.proxy.state.settings_journal import SettingsJournal
from wolfscale.proxy.state.transaction.local_part import LocalPart
from wolfscale.proxy.state.transaction.record import Record
from wolfscale.proxy.state.transaction.response import MAY_ROLL_BACK, Response, rows_prove_snapshot
from wolfscale.proxy.state.transaction.states import (
    IDLE,
    Begun,
    Committing,
    Idle,
    Lost,
    Open,
    ReadOnly,
    ReadOnlyOnBoth,
    Replaying,
    Snapshot,
    Split,
    State,
    Unreported,
    XaActive,
    XaPrepared,
    XaRollbackOnly,
)

READ_COMMITTED, REPEATABLE_READ, SERIALIZABLE = b"READ-COMMITTED", b"REPEATABLE-READ", b"SERIALIZABLE"
READ_UNCOMMITTED = b"READ-UNCOMMITTED"

_QUERY = bytes((Command.QUERY,))
_CHAINED = Begun(command=_QUERY + b"START TRANSACTION")
_SET_LEVEL = b"SET TRANSACTION ISOLATION LEVEL "
_SETS_LEVEL = _QUERY + _SET_LEVEL
_SETS_READ_ONLY = _QUERY + b"SET TRANSACTION READ ONLY"
_AUTOCOMMIT, _READ_ONLY = int(Status.AUTOCOMMIT), int(Status.IN_TRANS_READONLY)
_ON_ROWS = (Kind.READ, Kind.WRITE)


def level_statement(level: bytes) -> bytes:
    """Return the SQL that gives the next transaction an isolation level, which is spelled as in variables."""
    return _SET_LEVEL + level.replace(b"-", b" ")


class Transaction:
    """A transaction follows one session's transactions, one after the other. Only its events change it.

    Attributes:
        state: the current state.
        characteristics: the SET TRANSACTION commands that hold for the open transaction, or else the next.
        access_flag: the status flag IN_TRANS_READONLY if the open transaction has it, or else 0.
        record: what a replay needs; None if the transaction cannot be replayed.
        has_only_read: whether the open transaction, if any, has run nothing but read-only queries.
    """

    __slots__ = ("_first_read", "access_flag", "characteristics", "has_only_read", "record", "state")

    def __init__(self, state: State = IDLE, characteristics: tuple[bytes, ...] = ()) -> None:
        self.state = state
        self.characteristics = characteristics
        self.access_flag = 0
        self.record: Record | None = None
        self.has_only_read = True
        self._first_read: tuple[Statement, LocalPart] | None = None

    @property
    def is_clean(self) -> bool:
        """Return whether no server has anything that a COMMIT would end."""
        return self.state is IDLE and not self.characteristics

    @property
    def is_read_only(self) -> bool:
        """Return whether a read-only transaction is open on the local MariaDB."""
        return isinstance(self.state, ReadOnly)

    @property
    def opening(self) -> tuple[bytes, ...]:
        """Return the commands that restore, on a new connection, a transaction that has run nothing."""
        state = self._before_split
        if isinstance(state, Begun):
            return (*self.characteristics, state.command)
        return self.characteristics if isinstance(state, Idle) else ()

    @property
    def _before_split(self) -> State:
        state = self.state
        return state.before or state if isinstance(state, Split) else state

    def awaits_first_read(self, *, autocommit: bool) -> bool:
        """Return whether a read would be the first statement of a transaction whose `isolation` is known."""
        return isinstance(self.state, Begun) or (self.state is IDLE and not autocommit)

    def isolation(self, of_session: bytes) -> bytes:
        """Return the isolation level of a transaction that awaits its first read, as MariaDB spells it."""
        for command in self.characteristics:
            if command.startswith(_SETS_LEVEL):
                return command.removeprefix(_SETS_LEVEL).replace(b" ", b"-")
        return of_session

    @property
    def forbids_writes(self) -> bool:
        """Return whether the transaction is known to have the access mode READ ONLY."""
        if self.access_flag or self._before_split.in_trans:
            return bool(self.access_flag)
        return _SETS_READ_ONLY in self.characteristics

    def records_next(self, *, autocommit: bool) -> bool:
        """Return whether the next statement would begin or continue a record."""
        state = self.state
        if isinstance(state, Idle):
            return not (autocommit or state.is_in_doubt)
        return isinstance(state, Begun) or self.record is not None

    def on_sent(
        self,
        statement: Statement,
        payload: bytes,
        prepared: Prepared | None,
        writer: BackendConnection,
        committed: int,
        insert_id: InsertId,
    ) -> None:
        """Record a command that is sent in a transaction, or without autocommit.

        Args:
            statement: the statement's classification.
            payload: the command.
            prepared: the prepared statement that it executes, or None.
            writer: the session's connection to the leader.
            committed: a GTID sequence that is known to be committed.
            insert_id: the session's LAST_INSERT_ID().
        """
        state = self._before_split
        if isinstance(state, Begun) or (isinstance(state, Idle) and not state.is_in_doubt):
            self.record = Record(self.opening, insert_id, writer, committed, writer.last_gtid)
        if self.record is not None and not self.record.begin(statement, payload, prepared):
            self.record = None

    def on_unrecorded(self) -> None:
        """Give up the record, because the transaction has done something that it does not show."""
        self.record = None

    def on_settings(self, journal: SettingsJournal) -> None:
        """Save the settings with which the transaction began, before a response changes them."""
        if self.record is not None and not self.record.keep_settings(journal):
            self.record = None

    def on_response(self, response: Response) -> None:
        """Apply a response that the client gets, from either server."""
        state = self.state
        if response.connection.leader:
            state = _after_leader(state, response, has_characteristics=bool(self.characteristics))
            if self._first_read is not None:
                state = _after_first_read(state, response, *self._first_read)
            if not state.in_trans and response.characteristics is not None:
                self.characteristics = _commands_in(response.characteristics)
            elif state is IDLE and self.characteristics and _ends(response):
                self.characteristics = ()
        else:
            state = _after_replica(state, response)
        self.state, self._first_read = state, None
        self.has_only_read = not state.is_pinned or (
            self.has_only_read and response.statement.kind is Kind.READ
        )
        if not state.in_trans:
            self.access_flag = 0
        elif response.in_trans:
            self.access_flag = response.status & _READ_ONLY
        if self.record is not None and not (isinstance(state, Open) and self.record.end(response)):
            self.record = None

    def on_begun(self, command: bytes, *, is_default: bool = True) -> None:
        """Note a BEGIN that the proxy sends to the leader by itself, now or with the next command."""
        self.state, self.record = Begun(command=command, is_default=is_default), None
        self.has_only_read = True

    def on_split(self, local: LocalPart) -> None:
        """Note that the first read is about to run locally."""
        state = self.state
        is_default = _is_default(state) and not self.characteristics
        self.state = Split(local=local, before=state, is_default=is_default)

    def on_first_read(self, read: Statement, local: LocalPart) -> None:
        """Note that the first read is about to run on the leader, and that later ones may be local."""
        self._first_read = read, local

    def on_split_ended(self) -> None:
        """Note that the leader runs the rest of a split transaction."""
        state = self.state
        assert isinstance(state, Split)
        self.state = state.before or Open(is_default=state.is_default)

    def on_snapshot(self, snapshot: Snapshot) -> None:
        """Note which server's data a read-only transaction stays with."""
        assert isinstance(self.state, ReadOnly)
        self.state = replace(self.state, snapshot=snapshot)

    def on_leader_part(self) -> None:
        """Note that a read-only transaction has begun on the leader as well."""
        assert isinstance(self.state, ReadOnly)
        self.state = ReadOnlyOnBoth(snapshot=self.state.snapshot, logs_savepoints=self.state.logs_savepoints)

    def on_marker(self, *, confirmed: bool) -> None:
        """Note that the marker before a COMMIT is sent, or that the server has confirmed it."""
        self.state = Committing(
            is_marked=confirmed, is_default=_is_default(self.state), has_changed_rows=True
        )

    def on_lost(self) -> bool:
        """Note the loss of the leader's connection, and return whether a transaction has ended with it."""
        state = self.state
        if isinstance(state, XaPrepared):
            self.reset()
        elif isinstance(state, Lost | Replaying):
            self.state = Lost(was=state.was)
        elif isinstance(state, Unreported):
            self.state = Lost(was=state)
        elif state.on_leader:
            has_changed = isinstance(state, Open) and state.has_changed_rows
            self.state = Lost(was=Open(is_default=_is_default(state), has_changed_rows=has_changed))
        return isinstance(self.state, Lost)

    def on_replaying(self) -> None:
        """Note that the replay of the lost transaction begins."""
        assert isinstance(self.state, Lost)
        self.state = Replaying(was=self.state.was)

    def on_replayed(self) -> None:
        """Note that the transaction is open again, on a new leader."""
        assert isinstance(self.state, Replaying)
        self.state = self.state.was

    def reset(self) -> None:
        """Note that the transaction has ended without a server's response to the client."""
        self.state, self.characteristics, self.access_flag, self.record = IDLE, (), 0, None
        self._first_read, self.has_only_read = None, True


def _after_leader(state: State, response: Response, *, has_characteristics: bool) -> State:
    """Return the state after a response of the leader."""
    statement, error = response.statement, response.error
    in_trans = state.in_trans if response.in_trans is None else response.in_trans
    if not in_trans:
        return _outside_transaction(state, response)
    if type(state) is Open and statement.kind in _ON_ROWS and error is None and not response.changes_rows:
        return state
    if isinstance(state, Split) and not _ends(response):
        _note_leader_read(state.local, response)
        return state
    if isinstance(state, ReadOnly):
        return state
    if error is None and statement.prepares:
        return XaPrepared()
    if error is None and statement.begins and statement.kind is not Kind.TRANSACTION:
        return XaActive()
    if isinstance(state, XaActive | XaPrepared) and (statement.one_result or error is not None):
        return state
    is_default = _is_default(state) and not (has_characteristics or _changes_defaults(statement))
    if statement.kind is Kind.TRANSACTION and error is None and (statement.begins or _ends(response)):
        is_known = is_default or (isinstance(state, Idle) and not state.is_in_doubt)
        is_default = is_default and Trait.ACCESS_MODE not in statement.traits
        # With a consistent snapshot the client has chosen its moment, perhaps for several connections.
        if not is_known or Trait.CONSISTENT_SNAPSHOT in statement.traits:
            return Open(is_default=is_default)
        return Begun(command=_QUERY + response.sql, is_default=is_default) if statement.begins else _CHAINED
    has_changed = response.changes_rows or (isinstance(state, Open) and state.has_changed_rows)
    if error is not None and (statement.may_commit or error.errno in MAY_ROLL_BACK):
        has_changed = False
    return Open(is_default=is_default, has_changed_rows=has_changed)


def _after_first_read(state: State, response: Response, read: Statement, local: LocalPart) -> State:
    """Return the state after a first read on the leader, given the one that it would be without a split."""
    is_that_read = response.statement is read and response.connection is local.writer
    if not is_that_read or response.error is not None or type(state) is not Open:
        return state
    read.profile.note_first_read(found_rows=response.rows > 0)
    _note_leader_read(local, response)
    return Split(local=local, before=None, is_default=state.is_default)


def _note_leader_read(local: LocalPart, response: Response) -> None:
    read = response.statement
    if read.reads and response.error is None:
        local.on_read()
        local.on_locked(read.reads, proves_snapshot=response.rows > 0 and rows_prove_snapshot(read))


def _outside_transaction(state: State, response: Response) -> State:
    """Return the state after a response for which the leader reports no transaction."""
    statement, autocommit = response.statement, response.status & _AUTOCOMMIT
    if (state is IDLE and autocommit) or _ends(response):
        return IDLE
    if isinstance(state, XaActive):
        # XA COMMIT reports an earlier rollback in the class XA1, and ends the transaction too.
        is_done = response.error is None or response.error.sqlstate.startswith("XA1")
        return IDLE if is_done and statement.needs_marker else XaRollbackOnly()
    if response.error is not None and response.error.errno in MAY_ROLL_BACK and not _is_default(state):
        return Idle(is_in_doubt=True)  # An implicit rollback leaves the characteristics in force.
    if autocommit:
        # SET autocommit=1 commits, but leaves the transaction's characteristics to the next one.
        inherits = not _is_default(state) and (isinstance(state, Idle) or bool(statement.assignments))
        return Idle(is_in_doubt=True) if inherits else IDLE
    if isinstance(state, Unreported) or Trait.SETS_SAVEPOINT in statement.traits:
        return Unreported(is_default=_is_default(state) and not _changes_defaults(statement))
    if statement.is_opaque:
        return Idle(may_hold_locks=True, is_in_doubt=True)
    if not isinstance(state, Idle):
        state = IDLE
    may_lock = response.error is not None or Trait.USES_TABLES in statement.traits
    return replace(state, may_hold_locks=True) if may_lock else state


def _after_replica(state: State, response: Response) -> State:
    """Return the state after a response of the local server."""
    statement = response.statement
    if isinstance(state, Split):
        state.local.on_read()
        return state if state.before is None else replace(state, before=None)
    if not (isinstance(state, ReadOnly) or (statement.read_only_start and response.in_trans)):
        return state
    if response.in_trans is False:
        return IDLE
    if not isinstance(state, ReadOnly):
        is_taken = Trait.CONSISTENT_SNAPSHOT in statement.traits
        snapshot = Snapshot.TAKEN if is_taken else Snapshot.NEXT_READ
        if response.connection.variables.get(b"tx_isolation", REPEATABLE_READ) != REPEATABLE_READ:
            snapshot = Snapshot.EACH_READ
        return ReadOnly(snapshot=snapshot, logs_savepoints=is_taken)
    if _ends(response):
        is_each = state.snapshot is Snapshot.EACH_READ
        return ReadOnly(snapshot=Snapshot.EACH_READ if is_each else Snapshot.UNKNOWN)
    if state.snapshot not in (Snapshot.NEXT_READ, Snapshot.UNKNOWN):
        return state
    if response.rows and statement.reads and rows_prove_snapshot(statement):
        return replace(state, snapshot=Snapshot.TAKEN)
    is_used = Trait.USES_TABLES in statement.traits or statement.savepoint or _changes_defaults(statement)
    return replace(state, snapshot=Snapshot.UNKNOWN) if is_used else state


def _ends(response: Response) -> bool:
    """Return whether a statement has certainly ended the transaction that was open."""
    statement = response.statement
    ends = statement.defines or Trait.ENDS_TRANSACTION in statement.traits
    return ends and statement.one_result and response.error is None


def _is_default(state: State) -> bool:
    """Return whether a state's transaction has the session's characteristics, SET TRANSACTION aside."""
    if isinstance(state, Idle):
        return not state.is_in_doubt
    return isinstance(state, Begun | Open) and state.is_default


def _changes_defaults(statement: Statement) -> bool:
    """Return whether a statement may make the session's characteristics differ from the transaction's."""
    return (
        statement.is_opaque
        or not statement.one_result
        or (statement.kind is not Kind.TRANSACTION and Trait.ACCESS_MODE in statement.traits)
        or any(
            item.scope is Scope.TRANSACTION or item.name in CHARACTERISTICS for item in statement.assignments
        )
    )


def _commands_in(characteristics: bytes) -> tuple[bytes, ...]:
    """Return the SET TRANSACTION commands in a server's report of the next transaction."""
    statements = (part.strip() for part in characteristics.split(b";"))
    return tuple(_QUERY + sql for sql in statements if sql.startswith(b"SET TRANSACTION "))
