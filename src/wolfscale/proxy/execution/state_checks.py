"""A statement runs only if the session has the state that it needs; see `state.hidden_state`.

Most statements are only noted. One is examined before it runs if it calls a routine, if the session has lost
something, if the proxy holds user variables that a trigger may change, if no server has its counts, or if it
may read a view while another server has them.
"""

import time
from contextlib import suppress

import trio

from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.lexer import decode_sql, tokenize
from wolfscale.mysql.literals import identifier
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.backend.connection import MAX_ROWS, BackendConnection
from wolfscale.proxy.backend.tracked_variables import is_tracked
from wolfscale.proxy.errors import DefinitionsUnread, SessionLost
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.diagnostics import Diagnostics
from wolfscale.proxy.execution.programs import with_effects
from wolfscale.proxy.execution.user_variable_reads import UserVariableReads
from wolfscale.proxy.rules.diagnostics import Asked
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES
from wolfscale.proxy.rules.refusals import KILL_IN_PROGRAM
from wolfscale.proxy.rules.statement import Effect, Kind, Statement
from wolfscale.proxy.sql.built_kills import may_spell_kill, spells_kill
from wolfscale.proxy.sql.state_use import COUNTS, FOUND_ROWS, NOTHING, ROW_COUNT, Piece, State
from wolfscale.proxy.sql.variable_names import quoted
from wolfscale.proxy.state.hidden_state import MAX_UNEXAMINED
from wolfscale.proxy.state.tracking import SettingsTracker

SAVE_SECONDS = 2.0
"""A session waits this long for the definitions before it lets a leader go that is stepping down."""
COMMAND_SECONDS = 1.0
"""Such a leader waits this long for a command to end, so that its session can save its state."""
EXAMINING = "Reading the definitions of stored programs"

_QUERY = bytes((Command.QUERY,))
_WRITE, _OTHER = Kind.WRITE, Kind.OTHER
_LISTED = frozenset({State.VARIABLE, State.NAMED_LOCK, State.SETTING, State.TEMPORARY_TABLE})
_ASK_TEMPORARY_TABLES = select(
    "VARIABLE_VALUE",
    rest="FROM information_schema.SESSION_STATUS WHERE VARIABLE_NAME='COM_CREATE_TEMPORARY_TABLE'",
    reads_tables=True,
)
_ASK_CHANGED_VARIABLES = select(
    "VARIABLE_NAME",
    rest="FROM information_schema.SYSTEM_VARIABLES "
    "WHERE VARIABLE_SCOPE='SESSION' AND NOT SESSION_VALUE<=>GLOBAL_VALUE",
    limit=MAX_ROWS,
    reads_tables=True,
)
_SET_BY_LOGIN = frozenset(
    {
        *("CHARACTER_SET_DATABASE", "COLLATION_DATABASE", "MAX_STATEMENT_TIME", "MAX_USER_CONNECTIONS"),
        *("SESSION_TRACK_SYSTEM_VARIABLES", "TX_READ_ONLY", "TRANSACTION_READ_ONLY"),
        "SESSION_TRACK_TRANSACTION_INFO",
    }
)
"""The default schema, the account and the proxy set these variables on the next connection as well."""
_ASKED = {Asked.ROW_COUNT: ROW_COUNT, Asked.FOUND_ROWS: FOUND_ROWS}
_DESCRIPTIONS = {
    State.VARIABLE: "value of the user variable @{name}",
    State.INSERT_ID: "LAST_INSERT_ID()",
    State.SEQUENCE: "last values of sequences",
    State.PACKAGE: "variables of the package {name}",
}


class StateChecks:
    """This class checks the statements of one session against its hidden state, and saves that state.

    Attributes:
        is_saving: whether a leader that is stepping down is being asked for that state.
    """

    def __init__(
        self,
        connections: Connections,
        settings: SettingsTracker,
        diagnostics: Diagnostics,
        reads: UserVariableReads,
    ) -> None:
        self._connections = connections
        self._programs = connections.programs
        self._settings = settings
        self._journal, self._hidden = settings.journal, settings.journal.hidden
        self._diagnostics = diagnostics
        self._reads = reads
        self.is_saving = False
        self._saved_at = 0.0
        """The leader connection has told what it could, if it was last used at this time."""

    def admits(
        self, statement: Statement, writer: BackendConnection, schema: bytes, may_be_local: bool = False
    ) -> bool:
        """Return whether the leader may get a statement at once; if so, it must get no other first.

        With `may_be_local`, a read's views are left out, and the caller asks again before the leader gets it.
        """
        if not self._is_examined(statement, writer, schema, may_be_local):
            return True
        use = self._programs.known_use(statement, schema, writer)
        if use is None or use.builds_sql or use.needs & COUNTS or self._hidden.lost_among(use.needs):
            return False
        self._hidden.examined = statement, use.sets
        return len(self._hidden.unexamined) <= MAX_UNEXAMINED and with_effects(statement, use) is statement

    def _is_examined(
        self, statement: Statement, writer: BackendConnection, schema: bytes, may_be_local: bool = False
    ) -> bool:
        kind, hidden, diagnostics = statement.kind, self._hidden, self._diagnostics
        if kind is _WRITE:
            if self._journal.has_user_variables:
                return True
        elif statement.is_opaque or (statement.may_write and not statement.needs_marker):
            return True
        elif kind is not _OTHER and not statement.opens:
            return False
        elif statement.effects & Effect.NAMED_STATEMENTS or (
            # A view's function may read the counts.
            statement.opens
            and not may_be_local
            and not diagnostics.is_whole_on(writer)
            and not self._connections.backends.views.names.are_replica_safe(statement.opens, schema)
        ):
            return True
        return bool(
            hidden.lost
            or len(hidden.unexamined) > MAX_UNEXAMINED
            or diagnostics.counts
            or diagnostics.substituted
            or diagnostics.found_rows.closed
            or diagnostics.row_count.closed
        )

    async def before_leader(
        self, writer: BackendConnection, statement: Statement, sql: bytes
    ) -> tuple[Statement, frozenset[Piece]]:
        """Check a statement before any other query of the proxy precedes it.

        Returns:
            The classification by which it must run, and the counts that `before_sending` must restore.

        Raises:
            SessionLost: the statement needs state that was lost.
            RefusedStatement: it calls a procedure that may run KILL or SHUTDOWN.
            ProxyError: the definitions cannot be read, or the statement is killed meanwhile.
            ConnectionLost: the connection broke.
        """
        hidden, use = self._hidden, NOTHING
        if Effect.USER_LOCKS in statement.effects:
            self._settings.named_locks.before(writer)
        prepared_in = self._settings.facts.prepared_in
        schema = self._journal.schema if prepared_in is None else prepared_in
        if self._is_examined(statement, writer, schema):
            with self._connections.waits.interruptible(EXAMINING):
                if len(hidden.unexamined) > MAX_UNEXAMINED:
                    await self._programs.examine(writer)
                use = await self._programs.use_of(statement, sql, schema, writer, self._settings)
            # Other statements call no procedure, though they may name a table that has the name of one.
            may_call = statement.is_opaque or Effect.NAMED_STATEMENTS in statement.effects
            if may_call and use.builds_sql and (use.spells_kill or self._spells_kill(sql[:MAX_WHOLE_BYTES])):
                raise KILL_IN_PROGRAM.error()
            statement = with_effects(statement, use)
            hidden.examined = statement, use.sets
        needs = use.needs
        if Effect.NAMED_STATEMENTS in statement.effects:
            hidden.needs_of_prepared |= needs
        if statement.is_opaque:
            needs |= hidden.needs_of_prepared
        if lost := hidden.lost_among(needs):
            await self._diagnostics.keep_numbers()
            await self._connections.bring_up_to_date(writer)
            await self._check_set_again(writer, lost)
        if statement.asks & Asked.WARNINGS and statement.keeps_warnings:
            self._diagnostics.check_warnings(writer)
        counts = needs & COUNTS
        if asked := statement.asks and self._diagnostics.misplaced(writer) & statement.asks:
            counts |= {piece for ask, piece in _ASKED.items() if asked & ask}
        is_up_to_date = (
            writer.applied_settings == self._journal.last_number
            and (writer.tracks_characteristics or not statement.may_set_characteristics)
            and not self._settings.needs_collation(statement)
        )
        if not counts or (is_up_to_date and self._diagnostics.is_whole_on(writer)):
            return statement, frozenset()
        await self._diagnostics.keep_numbers()
        return statement, counts

    def _spells_kill(self, sql: bytes) -> bool:
        settings = self._settings
        return may_spell_kill(sql) and spells_kill(
            tokenize(decode_sql(sql, settings.character_set), settings.mode).tokens
        )

    async def before_sending(
        self, writer: BackendConnection, statement: Statement, counts: frozenset[Piece]
    ) -> None:
        """Give the server the counts that a statement needs, after the proxy's last query."""
        if counts:
            await self._diagnostics.restore_on(writer, found_rows=FOUND_ROWS in counts)
        self._forget_counts(statement)

    def _forget_counts(self, statement: Statement) -> None:
        """Drop the counts that were saved after a statement had arrived, since it replaces them."""
        if (counts := self._diagnostics.counts) is not None and counts.row_count is not None:
            self._reads.before_retry(statement)

    async def _check_set_again(self, writer: BackendConnection, lost: list[Piece]) -> None:
        """Check that each lost piece has got a new value. A new connection has none for any of them."""
        for piece in lost:
            value = None
            with suppress(ServerError):  # The account may not see the sequence.
                [value] = await writer.ask(select(_is_set(piece)))
            if value != b"1":
                what = _DESCRIPTIONS[piece.kind].format(name=piece.name)
                raise SessionLost(f"{what}, which this statement may need")
            self._hidden.lost.discard(piece)

    @property
    def needs_task(self) -> bool:
        """Return whether `before_local` may have work, so that the relay must not send a local statement."""
        hidden = self._hidden
        if not (hidden.unexamined or hidden.unread):
            return False
        is_writable = self._connections.backends.views.current.writable
        if self._connections.has_writer:
            return not is_writable and self.may_save
        return bool((hidden.unexamined and is_writable) or hidden.needed_by_all)

    async def before_local(self, statement: Statement) -> None:
        """Check that a session which the leader is not asked about has lost nothing that it must know of.

        Raises:
            SessionLost: the session may have lost a named lock, or the like.
            ProxyError: as `before_leader`.
        """
        if await self.save_if_ending():
            self._forget_counts(statement)
        connections, views = self._connections, self._connections.backends.views
        if connections.has_writer:
            return
        # No other session can take a lock until a leader takes writes.
        if self._hidden.unexamined and views.current.writable:
            with (
                connections.waits.interruptible(EXAMINING),
                views.changes.move_on_when(lambda: not views.current.writable),
            ):
                await self._programs.examine(None)
        if self._hidden.needed_by_all or self._journal.effects & Effect.USER_LOCKS:
            raise SessionLost(self._journal.lost_with_leader())

    @property
    def may_save(self) -> bool:
        """Return whether the leader connection can tell state that the proxy does not know."""
        writer = self._connections.writer
        return (
            writer is not None
            and self._connections.has_writer
            and not (writer.is_pending or self._hidden.is_known)
            and writer.used != self._saved_at
        )

    @property
    def may_save_soon(self) -> bool:
        """Return whether that is so, and the session's command is still young enough to be waited for."""
        writer = self._connections.writer
        return writer is not None and self.may_save and time.monotonic() - writer.used < COMMAND_SECONDS

    async def save_if_ending(self, *, waits: bool = False) -> bool:
        """Save the session's state if its leader has stopped taking writes, and return whether it has.

        Args:
            waits: the session is about to wait until a switchover is over, when it would be too late.
        """
        if (self._connections.backends.views.current.writable and not waits) or not self.may_save:
            return False
        self.is_saving = True
        try:
            await self.save()
        finally:
            self.is_saving = False
        return True

    async def save(self) -> None:
        """Read all state that stored programs may have left on the leader connection, as far as it can be.

        That may clear the warnings, except in an open transaction, which may go on and ask for them. What
        cannot be read stays unknown.
        """
        writer, hidden = self._connections.writer, self._hidden
        assert writer is not None
        with trio.move_on_after(SAVE_SECONDS), suppress(DefinitionsUnread):
            await self._programs.examine(writer)
        with suppress(ConnectionLost, RemoteProtocolError, ServerError):
            await self._diagnostics.keep_numbers_of(writer)
            await self._settings.ask_insert_ids(writer)
            if self._diagnostics.has_warnings and self._settings.facts.transaction.state.is_pinned:
                named = (piece.name for piece in hidden.unread if piece.kind is State.VARIABLE)
                await self._reads.read_named(frozenset(filter(None, named)))
            elif any(piece.kind in _LISTED for piece in hidden.unread):
                status = writer.tracker.status
                try:
                    await self._read_temporary_tables(writer)
                    await self._read_settings(writer)
                finally:
                    writer.tracker.status = status
                await self._reads.read_all()
        self._saved_at = writer.used

    async def _read_temporary_tables(self, writer: BackendConnection) -> None:
        tables = {piece for piece in self._hidden.unread if piece.kind is State.TEMPORARY_TABLE}
        if tables and await writer.run_scoped(_ASK_TEMPORARY_TABLES) == [(b"0",)]:
            self._hidden.on_read(State.TEMPORARY_TABLE)
            return
        for table in tables:
            if (
                table.name
                and f"{table.schema}{table.name}".isascii()
                and not await _is_temporary(writer, table)
            ):
                self._hidden.unread.discard(table)

    async def _read_settings(self, writer: BackendConnection) -> None:
        names = {piece.name for piece in self._hidden.unread if piece.kind is State.SETTING}
        if "" in names:
            changed = {(name or b"").decode() for (name,) in await writer.run_scoped(_ASK_CHANGED_VARIABLES)}
            unexplained = {name for name in changed - _SET_BY_LOGIN if not is_tracked(name)}
            names |= unexplained | self._journal.variable_names
        await self._settings.ask_values(writer, names - {"", "ROLE"})
        self._hidden.on_read(State.SETTING, names - {"ROLE"})


def _is_set(piece: Piece) -> str:
    """Return the expression that shows whether a piece has a value."""
    if piece.kind is State.INSERT_ID:
        return "LAST_INSERT_ID() <> 0"
    if not (piece.name and f"{piece.schema}{piece.name}".isascii()) or piece.kind is State.PACKAGE:
        return "FALSE"
    if piece.kind is State.SEQUENCE:
        return f"LASTVAL({identifier(piece.schema)}.{identifier(piece.name)}) IS NOT NULL"
    return f"{quoted(piece.name)} IS NOT NULL"


async def _is_temporary(writer: BackendConnection, table: Piece) -> bool:
    """Return whether a name may be that of a temporary table."""
    try:
        name = f"{identifier(table.schema)}.{identifier(table.name)}"
        [(_, definition, *_)] = await writer.run((_QUERY + f"SHOW CREATE TABLE {name}".encode(),))
    except ServerError as error:
        # No privilege is needed for a temporary table.
        return error.errno not in (Errno.NO_SUCH_TABLE, Errno.TABLEACCESS_DENIED_ERROR)
    return not (definition or b"").startswith(b"CREATE TABLE")
