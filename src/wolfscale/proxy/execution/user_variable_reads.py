"""Reads user variables after the statements that may have given them values, while their server lives.

A statement is answered first; then one query on the same connection reads the variables that its text names,
before the session's next command. What it disturbs is FOUND_ROWS() and ROW_COUNT(), whose values go into the
text that asks for them (`row_counts`). After a procedure or a text that was not seen all variables are
listed first. A list clears the warnings of the statement; where there are any, it waits for a command that
clears them itself, and a leader that is lost meanwhile takes the variables with it.
"""

import contextlib

from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.results import Column
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.tracked_variables import ASK_MISREPORTED, LEFT_BY_PROGRAMS
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.diagnostics import Diagnostics
from wolfscale.proxy.rewrites.row_counts import (
    StatementCounts,
    leaves_found_rows,
    leaves_warnings,
    mentions_counts,
    with_counts,
)
from wolfscale.proxy.rewrites.variable_scopes import NEEDED
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.sql.variable_names import name_of, utf8_around
from wolfscale.proxy.state.settings_journal import SettingsJournal
from wolfscale.proxy.state.tracking import ASK_USER_LOCKS, SettingsTracker
from wolfscale.proxy.state.user_variable_values import (
    KEPT_BYTES,
    VARIABLES_A_QUERY,
    length_query,
    list_query,
    read_values,
    values_query,
)

_QUERY = bytes((Command.QUERY,))
_TOLD = tuple(name.lower() for name in sorted(NEEDED))
_LOST_ANYWAY = (
    Effect.TEMPORARY_TABLES
    | Effect.TABLE_LOCKS
    | Effect.USER_LOCKS
    | Effect.NAMED_STATEMENTS
    | Effect.HANDLERS
)


class UserVariableReads:
    """The reads of one session's user variables."""

    def __init__(
        self,
        connections: Connections,
        journal: SettingsJournal,
        settings: SettingsTracker,
        earlier: Diagnostics,
    ) -> None:
        self._connections = connections
        self._journal = journal
        self._settings = settings
        self._earlier = earlier
        self._waits = False
        self._sees_locks = True
        """Whether the server has the plugin that lists named locks, as far as is known."""

    @property
    def is_active(self) -> bool:
        """Whether the next command needs a look: `before` is to be called with its text."""
        return self._earlier.counts is not None or self._waits

    @property
    def keeps_only_found_rows(self) -> bool:
        """Whether it is active for FOUND_ROWS() alone: what neither asks for it nor sets it needs no look."""
        counts = self._earlier.counts
        if counts is None or counts.found_rows is None or self._waits:
            return False
        return counts == StatementCounts(found_rows=counts.found_rows)

    @property
    def waits(self) -> bool:
        """Whether user variables are still to be read from the leader's connection."""
        return self._waits

    def clear(self) -> None:
        """The session begins anew."""
        self._earlier.counts = None
        self._waits = False

    async def after_command(self) -> None:
        """Read what the command that was answered may have assigned."""
        if self._journal.user_variables.is_unread:
            await self._read(may_clear_warnings=False)

    async def read_all(self) -> bool:
        """Read all variables, the role and the named locks, which clears the warnings.

        Returns:
            Whether the server lists them all.
        """
        self._journal.user_variables.assign(None)
        await self._read(may_clear_warnings=True)
        return self._sees_locks

    async def before(self, sql: bytes, short: bytes) -> bytes:
        """The text to run in a statement's place; read before it what has waited for it.

        Args:
            sql: the statement's text.
            short: what `long_text.condensed` makes of it.
        """
        if self._waits and not leaves_warnings(short, self._settings.mode):
            await self._read(may_clear_warnings=True)
        counts, self._earlier.counts = self._earlier.counts, None
        if counts is None:
            return sql
        if counts.found_rows is not None and leaves_found_rows(short, self._settings.mode):
            self._earlier.counts = StatementCounts(found_rows=counts.found_rows)
        return with_counts(sql, self._settings.mode, counts) if mentions_counts(short) else sql

    async def take_over(self, reader: BackendConnection, statement: Statement) -> None:
        """Give the leader's connection what GET DIAGNOSTICS has assigned on the one for reads."""
        names, columns = sorted(statement.user_variables or ()), list[Column]()
        variables, writer = self._journal.user_variables, self._connections.writer
        with contextlib.suppress(ConnectionLost, RemoteProtocolError, ServerError):
            [row] = await reader.run((_QUERY + values_query(names),), columns)
            self._earlier.note_counts(row[0], row[1])
            found = [variable for variable in read_values(names, columns, row) if variable is not None]
            variables.keep(found)
            if writer is None or writer.closed:
                self._journal.note_user_variables(0)
                return
            await writer.run(_QUERY + variable.assignment for variable in found)
            writer.applied_settings = self._journal.note_user_variables(writer.applied_settings)

    async def _read(self, *, may_clear_warnings: bool) -> None:
        """Read what is unread; what cannot be read stays so, and is lost with its leader."""
        writer, variables = self._connections.writer, self._journal.user_variables
        self._waits = False
        if (
            writer is None
            or writer.closed
            or writer.profiles
            or writer.term != self._connections.backends.views.current.term
            or self._journal.effects & _LOST_ANYWAY
        ):
            return
        if variables.all_unread and variables.warned and not may_clear_warnings:
            self._waits = True
            return
        status = writer.tracker.status
        try:
            await self._read_from(writer)
        except (ConnectionLost, RemoteProtocolError, ServerError):
            variables.assign(None)
            return
        finally:
            writer.tracker.status = status
        writer.applied_settings = self._journal.note_user_variables(writer.applied_settings)

    async def _read_from(self, writer: BackendConnection) -> None:
        variables = self._journal.user_variables
        has_counts = False
        if variables.all_unread:
            has_counts = await self._list(writer)
        names = sorted(variables.unread)
        for first in range(0, len(names), VARIABLES_A_QUERY):
            some = names[first : first + VARIABLES_A_QUERY]
            columns: list[Column] = []
            [row] = await self._ask(writer, some, values_query(some), columns)
            if not has_counts:
                self._earlier.note_counts(row[0], row[1])
                has_counts = True
            found = read_values(some, columns, row)
            short = [name for name, variable in zip(some, found, strict=True) if variable is not None]
            variables.on_read(short, [variable for variable in found if variable is not None])
            for name in sorted(set(some) - set(short)):
                await self._read_long(writer, name)

    async def _read_long(self, writer: BackendConnection, name: str) -> None:
        """Read a long value if there is room for it."""
        variables = self._journal.user_variables
        [[length]] = await self._ask(writer, [name], length_query(name))
        if length is None or not variables.has_room(name, int(length)):
            variables.on_read([name], [None])
            return
        columns: list[Column] = []
        [row] = await self._ask(writer, [name], values_query([name], KEPT_BYTES), columns)
        variables.on_read([name], read_values([name], columns, row, KEPT_BYTES))

    async def _ask(
        self, writer: BackendConnection, names: list[str], query: bytes, columns: list[Column] | None = None
    ) -> list[tuple[bytes | None, ...]]:
        """Run a query that names these variables."""
        if all(name.isascii() for name in names):
            return await writer.run((_QUERY + query,), columns)
        # The counts are known by now, which SET changes: only a list tells such names.
        to_utf8, back = utf8_around(writer.variables.get(b"character_set_client", b""))
        try:
            return await writer.run((to_utf8, _QUERY + query), columns)
        finally:
            if not writer.closed:
                await writer.run((back,))

    async def _list(self, writer: BackendConnection) -> bool:
        """List all variables; whether that told the counts as well.

        What else a program may have left is asked for with the same journey.
        """
        variables, before = self._journal.user_variables, dict(writer.variables)
        # SET @@name, or anything before an error, no answer has told. Nor that what a program has set for one
        # statement of its own (SET STATEMENT) is over.
        names = _TOLD + tuple(name for name in LEFT_BY_PROGRAMS if name.encode() in before)
        have_told = b"SET " + ", ".join(f"{name}=@@{name}" for name in names).encode()
        queries = [list_query(), have_told]
        if misreports := not writer.reports_each_option:
            queries.append(ASK_MISREPORTED)
        if self._sees_locks:
            queries.append(ASK_USER_LOCKS)
        try:
            answers = await writer.run_all(_QUERY + query for query in queries)
        except ServerError as error:
            if error.errno != Errno.UNKNOWN_TABLE:
                raise
            if self._sees_locks:
                self._sees_locks = False
                return await self._list(writer)
            variables.on_unlisted()
            return False
        [(role, *counts), *rows], _, *others = answers
        self._earlier.note_counts(*counts)
        self._settings.on_role(writer, role)
        if misreports:
            writer.keep_misreported(others.pop(0)[0])
        changed = {name: value for name, value in writer.variables.items() if before.get(name) != value}
        if changed:
            self._settings.on_hidden_changes(writer, changed)
        if others:
            self._settings.on_user_locks(others[0][0][2] != b"0")
        variables.on_listed([name_of(row[0] or b"") for row in rows])
        return True
