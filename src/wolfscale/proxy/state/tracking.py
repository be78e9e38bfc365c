"""The proxy updates a session's settings after each statement, for routing and to restore it elsewhere.

The proxy cannot see the SQL that a stored program builds, so it relies on session tracking. MariaDB reports
each SET of a tracked variable in the next OK packet that carries tracking data, even if the value was
restored or set by SET STATEMENT. An error packet reports nothing. MariaDB 11.8 reports only one of several
variables that share their storage, so after a change of `autocommit` the proxy queries `sql_auto_is_null` and
`skip_replication`, unless the statement shows what was set.
"""

import contextlib
import re
from collections.abc import Callable, Set

from wolfscale.mysql.constants import Command, Status
from wolfscale.mysql.ddl.table_engines import REPLICAS_ENGINE
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.lexer import LexerMode, decode_sql, tokenize, version_number
from wolfscale.mysql.mariadb_versions import TRANSACTION_VARIABLES, Version
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.backend.character_sets import ask_collation, ask_names
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.tracked_variables import KEEP_TRACKING, MISREPORTED_VARIABLES
from wolfscale.proxy.cluster.consistency import SessionConsistency
from wolfscale.proxy.rules.apart import apart
from wolfscale.proxy.rules.refusals import WATCHED_VARIABLES
from wolfscale.proxy.rules.replica_safe import SYSTEM_SCHEMAS
from wolfscale.proxy.rules.statement import Effect, Kind, Statement
from wolfscale.proxy.rules.sync_wait import REPORTED_SYNC_WAIT, SYNC_WAIT, SYNC_WAIT_NAMES, covers_reads
from wolfscale.proxy.sql.set_statement import NAMES, NAMES_VARIABLES, Assignment, Scope
from wolfscale.proxy.sql.state_use import NAMED_LOCK, State
from wolfscale.proxy.sql.variable_names import UserVariable, literal_variables
from wolfscale.proxy.state.dialect import dialect
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.named_locks import NamedLocks
from wolfscale.proxy.state.settings_journal import (
    ONE_SHOT_VARIABLES,
    SettingsJournal,
    belongs_to_leader,
    names_of,
)
from wolfscale.proxy.state.transaction.machine import REPEATABLE_READ
from wolfscale.proxy.state.user_variable_values import KEPT_BYTES

MAX_LITERALS_BYTES = 2 * KEPT_BYTES
"""A longer SET is not parsed, since its values exceed what the proxy keeps; the server reports their sizes.
"""
_AUTOCOMMIT = int(Status.AUTOCOMMIT)
_IN_TRANS = int(Status.IN_TRANS)
_ANSI_QUOTES = int(Status.ANSI_QUOTES)
_NO_BACKSLASH_ESCAPES = int(Status.NO_BACKSLASH_ESCAPES)
_OWN_VARIABLES = frozenset(
    {
        b"sql_mode",
        b"character_set_client",
        b"sql_auto_is_null",
        b"default_storage_engine",
        b"storage_engine",
        b"tx_isolation",
        b"transaction_isolation",
    }
)
ASK_INSERT_IDS = select("FOUND_ROWS()", "ROW_COUNT()", "LAST_INSERT_ID()", "@@insert_id")
ASK_USER_LOCKS = select(
    "FOUND_ROWS()",
    "ROW_COUNT()",
    "EXISTS (SELECT 1 FROM information_schema.METADATA_LOCK_INFO "
    "WHERE THREAD_ID = CONNECTION_ID() AND LOCK_TYPE = 'User lock')",
    reads_tables=True,
)
ASK_ROLE = select("CURRENT_ROLE()", "FOUND_ROWS()", "ROW_COUNT()")
_ASK_CHARACTER_SETS = select(
    "FOUND_ROWS()", "ROW_COUNT()", "@@character_set_client", "@@character_set_results"
)
_OFF = (["0"], ["OFF"], ["FALSE"], ["DEFAULT"])
_NAMED = Effect.NAMED_STATEMENTS | Effect.HANDLERS
_NO_STATE = (
    Effect.UNLOCKS_TABLES
    | Effect.DROPS_TEMPORARY_TABLES
    | Effect.TRACKING
    | Effect.USER_VARIABLES
    | Effect.NEW_ACCOUNT
)


class SettingsTracker:
    """The tracker keeps a session's settings journal and routing facts up to date.

    Attributes:
        journal: the settings that the session has made.
        facts: the session state that routing depends on.
        mode: the lexer mode for the session's SQL.
        character_set: the session's character_set_client, or "" if the lexer can read it byte by byte.
        loses_table_options: whether the session's sql_mode makes SHOW CREATE TABLE omit options.
        engine: the session's default_storage_engine if replicas may have another default, otherwise "".
        named_locks: the number of the session's named locks, as far as responses show it.
        on_counts: called with FOUND_ROWS() and ROW_COUNT() when one of the proxy's queries overwrites them.
    """

    def __init__(
        self,
        journal: SettingsJournal,
        facts: RoutingFacts,
        consistency: SessionConsistency,
        first: BackendConnection,
    ) -> None:
        self._consistency = consistency
        self.journal = journal
        self.facts = facts
        self.character_set = ""
        self.loses_table_options = False
        self.engine = ""
        self.on_counts: Callable[[bytes | None, bytes | None], None] = lambda _found, _changed: None
        self.mode = LexerMode(server_version=version_number(first.server_version))
        self._first_engine = _engine_of(first)
        self.on_new_session(first)

    @property
    def status(self) -> int:
        """Return the server status flags for responses that the proxy generates itself."""
        status = _AUTOCOMMIT if self.facts.autocommit else 0
        if self.facts.transaction.state.in_trans:
            status |= _IN_TRANS | self.facts.transaction.access_flag
        if not self.mode.backslash_escapes:
            status |= _NO_BACKSLASH_ESCAPES
        if self.mode.ansi_quotes:
            status |= _ANSI_QUOTES
        return status

    def needs_collation(self, statement: Statement) -> bool:
        """Return whether a statement may change the collation of prepared literals, which is yet unknown."""
        collation = self.journal.literal_collation
        if collation is None or collation.name:
            return False
        # The server restores the collation when a stored routine ends.
        is_dynamic = statement.is_opaque and statement.calls is None
        return is_dynamic or not NAMES_VARIABLES.isdisjoint(names_of(statement.assignments))

    async def save_collation(self, connection: BackendConnection) -> None:
        """Query and record the collation that the literals of the session's prepared statements have."""
        assert self.journal.literal_collation is not None
        self.journal.literal_collation.name = await ask_collation(connection)

    async def on_statement(self, connection: BackendConnection, statement: Statement, sql: bytes) -> None:
        """Record what a statement has set, or what a multi-statement query set before it failed."""
        mode = self.mode  # the mode in which the statement was parsed
        changes, done = connection.tracker.changes, connection.tracker.error is None
        if changes is not None:
            if changes.schema is not None:
                self.on_schema(connection, changes.schema)
            variables = connection.note_changes(_statement_scoped(statement))
            if b"autocommit" in variables and _may_set_misreported(connection, statement):
                misreported, found_rows, row_count = await connection.ask_misreported()
                variables |= misreported
                self.on_counts(found_rows, row_count)
            if variables:
                if _OWN_VARIABLES & variables.keys():
                    self.on_variables(connection)
                if not statement.assignments:
                    await self._note_hidden_changes(connection, variables)
                elif REPORTED_SYNC_WAIT in variables:
                    self._add_value(SYNC_WAIT, variables[REPORTED_SYNC_WAIT])
        status = connection.tracker.status
        if bool(status & _NO_BACKSLASH_ESCAPES) == self.mode.backslash_escapes:
            self.on_variables(connection)
        if connection.leader:
            literals = None
            if done and statement.assignments and statement.effects & Effect.USER_VARIABLES:
                literals = await self._literals(sql, mode)
            self._note_user_variables(connection, statement, literals)
        if statement.effects:
            self.journal.effects |= statement.effects & ~_NO_STATE
            if done and statement.effects & Effect.UNLOCKS_TABLES and not statement.leaves_write_locks:
                self.journal.effects &= ~Effect.TABLE_LOCKS
            may_release = self.journal.effects & Effect.USER_LOCKS and statement.is_opaque
            if (done and statement.effects & Effect.USER_LOCKS) or may_release:
                await self._note_user_locks(connection, sql)
            if statement.effects & _NAMED:
                named, text = self.journal.named_objects, decode_sql(sql, self.character_set)
                await apart(sql, lambda: named.note(tokenize(text, mode), done=done), abandons=False)
                self.journal.effects = self.journal.effects & ~_NAMED | self.journal.named_objects.effects
            self.facts.effects = self.journal.effects
        if self.journal.effects & Effect.TEMPORARY_TABLES and connection.leader:
            await self._note_temporary_tables(connection, statement, sql)
        if statement.assignments:
            await self._note_assignments(connection, statement, sql)

    def on_failed(self, connection: BackendConnection, statement: Statement) -> None:
        """Record the user variables and named locks that a failed statement may have set before its error.

        For example, `SELECT ... INTO @a` fails if it finds two rows, but has assigned the first.
        """
        if statement.effects & Effect.USER_VARIABLES:
            self._note_user_variables(connection, statement, None)
        if statement.effects & Effect.USER_LOCKS:
            self.journal.hidden.unread.add(NAMED_LOCK)  # A query for them would clear the error.

    async def on_hidden_changes(self, connection: BackendConnection, variables: dict[bytes, bytes]) -> None:
        """Record the session variables that a stored program was found to have set."""
        self.on_variables(connection)
        await self._note_hidden_changes(connection, variables)

    async def track_characteristics(self, writer: BackendConnection) -> bytes | None:
        """Have the leader report the transaction characteristics from now on, and return them."""
        await writer.track_characteristics()
        changes = writer.tracker.changes
        if changes is None:
            return None
        changes.variables.pop(b"session_track_transaction_info", None)
        if changes.variables:
            # The response also tells what a stored program had set before its error.
            await self.on_hidden_changes(writer, changes.variables)
        return changes.transaction_characteristics

    async def _literals(self, sql: bytes, mode: LexerMode) -> list[UserVariable] | None:
        if len(sql) > MAX_LITERALS_BYTES or self.character_set:
            return None
        return await apart(sql, lambda: literal_variables(sql, mode))

    def _note_user_variables(
        self, connection: BackendConnection, statement: Statement, literals: list[UserVariable] | None
    ) -> None:
        """Record the literals that a statement assigns to user variables, or mark the variables as unread."""
        variables, tracker = self.journal.user_variables, connection.tracker
        if statement.assignments and tracker.error is None:
            self.journal.hidden.on_assigned(
                item.name for item in statement.assignments if item.scope is Scope.USER
            )
        if statement.is_opaque:
            variables.is_list_due = True
            if statement.effects & Effect.USER_VARIABLES:
                variables.assign(statement.user_variables)
        elif statement.effects & Effect.USER_VARIABLES:
            if literals is None:
                # A statement that failed may have done some of its assignments.
                variables.assign(statement.user_variables)
            else:
                variables.keep(literals)
                self.journal.note_user_variables(connection)

    async def _note_temporary_tables(
        self, connection: BackendConnection, statement: Statement, sql: bytes
    ) -> None:
        """Update the list of temporary tables; a session that has dropped all of them survives a failover."""
        creates = bool(statement.effects & Effect.TEMPORARY_TABLES)
        if not (creates or statement.needs_marker or statement.effects & Effect.DROPS_TEMPORARY_TABLES):
            return
        tables, tracker = self.journal.temporary_tables, connection.tracker
        text, schema = decode_sql(sql, self.character_set), self.journal.schema.decode("latin-1")
        done, warned = tracker.error is None, tracker.warnings > 0
        await apart(
            sql,
            lambda: tables.note(tokenize(text, self.mode), schema, creates=creates, done=done, warned=warned),
            abandons=False,
        )
        if not tables.may_exist:
            self.journal.effects &= ~Effect.TEMPORARY_TABLES
            self.facts.effects = self.journal.effects

    def on_lock_call(self, writer: BackendConnection, sql: bytes, end: bytes | bytearray) -> bool:
        """Record whether the session holds named locks if a response's end shows it; else return False."""
        if (holds := self.named_locks.after(writer, sql, end)) is not None:
            self.on_user_locks(holds)
        return holds is not None

    async def _note_user_locks(self, connection: BackendConnection, sql: bytes) -> None:
        """Find out whether the session holds named locks; a session that holds none survives a failover."""
        if self.on_lock_call(connection, sql, connection.response_end):
            return
        # The plugin that lists the locks may not be installed.
        with contextlib.suppress(ServerError):
            found_rows, row_count, holds = await connection.ask(ASK_USER_LOCKS)
            self.on_counts(found_rows, row_count)
            self.named_locks.on_asked(connection, holds=holds != b"0")
            self.on_user_locks(holds != b"0")

    def on_user_locks(self, holds: bool) -> None:
        """Record whether the leader connection holds named locks."""
        self.journal.hidden.on_read(State.NAMED_LOCK)
        if holds:
            self.journal.effects |= Effect.USER_LOCKS
        else:
            self.journal.effects &= ~Effect.USER_LOCKS
        self.facts.effects = self.journal.effects

    async def _note_assignments(
        self, connection: BackendConnection, statement: Statement, sql: bytes
    ) -> None:
        if not connection.leader:
            self.facts.autocommit = bool(connection.tracker.status & _AUTOCOMMIT)
        for item in statement.assignments:
            if item.name == "PROFILING" and item.scope is Scope.SESSION:
                off = [token.word or token.value.upper() for token in item.tokens] in _OFF
                self.facts.profiles = connection.profiles = not off
            elif item.name == "SESSION_TRACK_TRANSACTION_INFO":
                connection.tracks_characteristics = False
        if any(item.name in ONE_SHOT_VARIABLES for item in statement.assignments):
            await self.ask_insert_ids(connection)
        # As one entry, such a SET would bring back a used INSERT_ID, or keep a time zone from the replica.
        is_mixed = len(statement.assignments) > 1 and belongs_to_leader(statement.assignments)
        # Not every form of SET reports the mask, and the next server may know only one of its names.
        sets_mask = any(item.name in SYNC_WAIT_NAMES for item in statement.assignments)
        if statement.kind is Kind.SETTINGS and not is_mixed and not sets_mask:
            self.journal.add_settings(statement.assignments, sql)
        elif names_of(statement.assignments):
            await self._note_values(connection, statement.assignments)
        self.journal.note_applied(connection)
        if statement.effects & Effect.TRACKING:
            # The proxy's entry follows the client's SET, so it must run on this connection too.
            keep = bytes((Command.QUERY,)) + KEEP_TRACKING
            self.journal.add_command("TRACKING", keep)
            await connection.run((keep,))
            self.journal.note_applied(connection)

    async def ask_insert_ids(self, writer: BackendConnection) -> None:
        """Query and record LAST_INSERT_ID() and INSERT_ID."""
        found_rows, row_count, last, given = await writer.ask(ASK_INSERT_IDS)
        self.on_counts(found_rows, row_count)
        self.journal.hidden.on_insert_id(int(last or 0), int(given or 0))

    async def _note_values(self, connection: BackendConnection, assignments: tuple[Assignment, ...]) -> None:
        """Query the values of a SET whose text cannot be repeated, and record each by itself."""
        if any(item.scope is Scope.ROLE for item in assignments):
            role, found_rows, row_count = await connection.ask(ASK_ROLE)
            self.on_counts(found_rows, row_count)
            self.on_role(connection, role)
        await self.ask_values(connection, names_of(assignments) - {"ROLE"})

    async def ask_values(self, connection: BackendConnection, variables: Set[str]) -> None:
        """Query and record the values of the session variables with these upper-case names."""
        if variables & NAMES_VARIABLES:
            await self._note_character_sets(connection)
        names = sorted(_variable_name(name, connection.version) for name in variables - NAMES_VARIABLES)
        if names and not await self._ask_values(connection, names):
            # If a multi-statement query failed midway, one of the names may not be a variable at all.
            for name in names:
                await self._ask_values(connection, [name])

    async def _ask_values(self, connection: BackendConnection, names: list[str]) -> bool:
        """Query and record the values of session variables; return False if the server rejects the query."""
        query = select("FOUND_ROWS()", "ROW_COUNT()", *(f"@@SESSION.{name}" for name in names))
        try:
            found_rows, row_count, *values = await connection.ask(query)
        except ServerError:
            return False
        self.on_counts(found_rows, row_count)
        for name, value in zip(names, values, strict=True):
            # A clock that runs must not be restored as a fixed time.
            runs = name == "TIMESTAMP" and await connection.ask(select("@@SESSION.timestamp")) != (value,)
            self._add_value(name, b"0" if runs else value)
        return True

    async def _note_character_sets(self, connection: BackendConnection) -> None:
        """Query and record all that SET NAMES sets, since assigning one variable resets a collation."""
        try:
            found_rows, row_count, client, results = await connection.ask(_ASK_CHARACTER_SETS)
        except ServerError as error:
            # An expired password allows no query, and drivers send SET NAMES before it can be changed.
            if error.errno == Errno.MUST_CHANGE_PASSWORD:
                return
            raise
        self.on_counts(found_rows, row_count)
        sql = b"SET " + await ask_names(connection, client or b"")
        self.journal.add_settings((NAMES,), sql)
        if results != client:
            self._add_value("CHARACTER_SET_RESULTS", results)

    async def _note_hidden_changes(
        self, connection: BackendConnection, variables: dict[bytes, bytes]
    ) -> None:
        """Add to the journal the variables that session tracking reports a stored program to have set."""
        changed = {
            name.decode("ascii", "replace").upper(): value
            for name, value in variables.items()
            if name != b"session_track_system_variables" and name not in WATCHED_VARIABLES
        }
        if changed.keys() & NAMES_VARIABLES:
            await self._note_character_sets(connection)
        for name, value in changed.items():
            if name not in NAMES_VARIABLES:
                self._add_value(name, value)
        self.journal.note_applied(connection)
        if variables.get(b"unique_checks") == b"OFF":
            # This entry is run before the next statement; see `rewrites.fixed_variables`.
            self._add_value("UNIQUE_CHECKS", b"ON")

    def _add_value(self, name: str, value: bytes | None) -> None:
        assignment = Assignment(scope=Scope.SESSION, name=name, constant=True)
        self.journal.add_settings((assignment,), f"SET {name}=".encode() + _value_literal(value))
        if name == SYNC_WAIT:
            self._consistency.sync_wait = covers_reads(value)

    def on_schema(self, connection: BackendConnection, schema: bytes) -> None:
        """Record a connection's new default schema, in UTF-8; b"" means that there is none."""
        self.journal.add_schema(schema)
        self.journal.note_applied(connection)
        self.facts.system_schema = schema.decode("latin-1").upper() in SYSTEM_SCHEMAS

    def on_role(self, connection: BackendConnection, role: bytes | None) -> None:
        """Record a connection's new role, in UTF-8; None means that there is none."""
        self.journal.add_role(role)
        self.journal.note_applied(connection)

    def on_new_session(self, connection: BackendConnection) -> None:
        """Adopt the settings of a connection whose session has just started or been reset."""
        self.named_locks = NamedLocks()
        self._consistency.sync_wait = covers_reads(connection.variables.get(REPORTED_SYNC_WAIT))
        self.facts.autocommit = bool(connection.tracker.status & _AUTOCOMMIT)
        self.on_variables(connection)

    def on_variables(self, connection: BackendConnection) -> None:
        """Update the dialect, isolation level and default engine from a connection's tracked variables."""
        variables, facts = connection.variables, self.facts
        facts.character_set_client = variables.get(b"character_set_client", b"")
        self.mode, self.character_set, self.loses_table_options, facts.foreign_syntax = dialect(
            variables.get(b"sql_mode", b""),
            facts.character_set_client,
            auto_is_null=variables.get(b"sql_auto_is_null") == b"ON",
            escapes=not connection.tracker.status & _NO_BACKSLASH_ESCAPES,
            server_version=self.mode.server_version,
        )
        facts.isolation = variables.get(b"tx_isolation", REPEATABLE_READ)
        engine = _engine_of(connection)
        self.engine = "" if engine == self._first_engine == REPLICAS_ENGINE else engine


def _may_set_misreported(connection: BackendConnection, statement: Statement) -> bool:
    """Return whether a reported change of autocommit may really be a change of another variable.

    The variables that a SET names are known, but a stored program may have set any variable.
    """
    if connection.reports_each_option:
        return False
    return not statement.assignments or any(
        assignment.name in MISREPORTED_VARIABLES for assignment in statement.assignments
    )


def _statement_scoped(statement: Statement) -> frozenset[bytes]:
    """Return the variables that were changed only for the duration of a statement."""
    tables = statement.tables
    if tables is not None and tables.from_query and tables.alone:
        return statement.statement_scoped | {b"sql_mode"}  # see `table_definitions.LOSSLESS`
    return statement.statement_scoped


def _engine_of(connection: BackendConnection) -> str:
    return connection.variables.get(b"default_storage_engine", REPLICAS_ENGINE.encode()).decode("ascii")


def _variable_name(name: str, version: Version) -> str:
    """Return the variable for a name from `names_of`, spelled so that this server gives no warning."""
    if name in SYNC_WAIT_NAMES:
        return SYNC_WAIT
    prefix = "TRANSACTION" if TRANSACTION_VARIABLES.is_in(version) else "TX"
    suffix = {"ISOLATION": "ISOLATION", "READ": "READ_ONLY"}.get(name.removeprefix("TRANSACTION "))
    return f"{prefix}_{suffix}" if name.startswith("TRANSACTION ") else name


def _value_literal(value: bytes | None) -> bytes:
    if value is None:
        return b"NULL"
    if re.fullmatch(rb"-?\d+(\.\d+)?|DEFAULT", value):  # system_versioning_asof shows the keyword
        return value
    # No value worth keeping contains a backslash or a quote; doubling the quote is correct in every sql_mode.
    return b"'" + value.replace(b"'", b"''") + b"'"
