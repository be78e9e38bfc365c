"""The proxy reads user variables after each statement that may assign them, before the leader can fail.

The client gets its response first. Then, before the session's next command, one query on the same connection
reads the variables that the statement names. That query overwrites FOUND_ROWS() and ROW_COUNT(), so their
saved values are substituted into SQL that reads them (`rewrites.row_counts`). After a procedure or unseen
SQL, all variables are listed first. Listing clears the warnings, so if there are any it is deferred until a
command that clears them anyway; if the leader fails meanwhile, what the program may have set is lost.
Nothing is read for a session that would be lost with the leader anyway (temporary tables, locks, PREPARE).

What only a trigger or stored function assigns is not read, since a listing after each such statement would
clear its warnings. It counts as unknown instead (`state.hidden_state`).

A stored program may also change system variables unreported: an error packet carries no tracking data, and
after `sql_log_bin = 0` no OK packet has a GTID to report. So the listing is followed by a SET of tracked
variables to themselves, which forces a report. Without a listing the report comes later or never, and `SET
@@sql_log_bin` in dynamic SQL inside a program is not noticed at all.
"""

import contextlib
from dataclasses import replace

from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.own_queries import select
from wolfscale.mysql.results import Column
from wolfscale.proxy.backend.character_sets import switch_to
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.tracked_variables import ASK_MISREPORTED, LEFT_BY_PROGRAMS, is_tracked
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
from wolfscale.proxy.rules.apart import apart
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.rules.sync_wait import REPORTED_SYNC_WAIT, SYNC_WAIT
from wolfscale.proxy.sql.state_use import State
from wolfscale.proxy.sql.variable_names import name_of
from wolfscale.proxy.state.settings_journal import SettingsJournal
from wolfscale.proxy.state.tracking import ASK_INSERT_IDS, ASK_USER_LOCKS, SettingsTracker
from wolfscale.proxy.state.user_variable_values import (
    KEPT_BYTES,
    VARIABLES_A_QUERY,
    length_query,
    list_query,
    read_values,
    values_query,
)

_QUERY = bytes((Command.QUERY,))
_REPORTED = tuple(name.lower() for name in sorted(NEEDED - {"CHARACTER_SET_CLIENT"}))
_ASK_CHARACTER_SET = select("@@character_set_client")
"""Setting this variable to itself would reset a collation; see `character_sets`."""
_ASK_SYNC_WAIT = select("@@wsrep_sync_wait")
_LOST_ANYWAY = (
    Effect.TEMPORARY_TABLES
    | Effect.TABLE_LOCKS
    | Effect.USER_LOCKS
    | Effect.NAMED_STATEMENTS
    | Effect.HANDLERS
)


class UserVariableReads:
    """This class reads one session's user variables from the leader into the proxy's cache."""

    def __init__(
        self,
        connections: Connections,
        journal: SettingsJournal,
        settings: SettingsTracker,
        diagnostics: Diagnostics,
    ) -> None:
        self._connections = connections
        self._journal = journal
        self._settings = settings
        self._diagnostics = diagnostics
        self._waits = False
        self._sees_locks = True
        """This flag is cleared once the server turns out to lack the plugin that lists named locks."""

    @property
    def is_active(self) -> bool:
        """Return whether the SQL of the next command must be passed through `before`."""
        return self._diagnostics.counts is not None or self._waits

    @property
    def keeps_only_found_rows(self) -> bool:
        """Return whether only FOUND_ROWS() is saved, so SQL that neither reads nor sets it skips `before`."""
        counts = self._diagnostics.counts
        if counts is None or counts.found_rows is None or self._waits:
            return False
        return counts == StatementCounts(found_rows=counts.found_rows)

    @property
    def waits(self) -> bool:
        """Return whether a deferred read of user variables from the leader connection is pending."""
        return self._waits

    def clear(self) -> None:
        """Drop the saved counts and any deferred read when the session is reset."""
        self._diagnostics.counts = None
        self._waits = False

    async def after_command(self) -> None:
        """Read the user variables that the command just completed may have assigned."""
        self._diagnostics.substituted = None
        if self._journal.user_variables.is_unread:
            await self._read(may_clear_warnings=False)

    async def read_all(self) -> None:
        """Read all user variables, the role and the named locks, which clears the warnings."""
        self._journal.user_variables.is_list_due = True
        await self._read(may_clear_warnings=True)

    async def read_named(self, names: frozenset[str]) -> None:
        """Read some user variables, which leaves the warnings as they are."""
        self._journal.user_variables.assign(names)
        await self._read(may_clear_warnings=False)

    async def before(self, sql: bytes, short: bytes) -> bytes:
        """Run a deferred read if the statement allows it, and return the SQL with saved counts substituted.

        Args:
            sql: the statement's SQL.
            short: the result of `long_statements.shortened` for that SQL.
        """
        mode = self._settings.mode
        if self._waits and not await apart(short, lambda: leaves_warnings(short, mode)):
            await self._read(may_clear_warnings=True)
        counts, self._diagnostics.counts = self._diagnostics.counts, None
        self._diagnostics.substituted = counts
        if counts is None:
            return sql
        if counts.found_rows is not None and await apart(short, lambda: leaves_found_rows(short, mode)):
            self._diagnostics.counts = StatementCounts(found_rows=counts.found_rows)
        if not mentions_counts(short):
            return sql
        if counts.warnings is not None and not await apart(short, lambda: leaves_warnings(short, mode)):
            counts = replace(counts, warnings=None, errors=None)  # The statement begins by clearing them.
        return await apart(sql, lambda: with_counts(sql, mode, counts))

    def before_retry(self, statement: Statement) -> None:
        """Drop the counts that were saved during a command, as far as its statement replaces them."""
        counts, self._diagnostics.counts = self._diagnostics.counts, None
        if counts is not None and counts.found_rows is not None and statement.keeps_found_rows:
            self._diagnostics.counts = StatementCounts(found_rows=counts.found_rows)

    async def take_over(self, reader: BackendConnection, statement: Statement) -> None:
        """Copy the user variables that GET DIAGNOSTICS assigned on the local connection to the leader."""
        names, columns = sorted(statement.user_variables or ()), list[Column]()
        variables, writer = self._journal.user_variables, self._connections.writer
        with contextlib.suppress(ConnectionLost, RemoteProtocolError, ServerError):
            [row] = await reader.run((_QUERY + values_query(names),), columns)
            self._diagnostics.note_counts(row[0], row[1])
            found = [variable for variable in read_values(names, columns, row) if variable is not None]
            variables.keep(found)
            if writer is None or writer.closed:
                self._journal.note_user_variables(None)
                return
            await writer.run(_QUERY + variable.assignment for variable in found)
            self._journal.note_user_variables(writer)

    async def _read(self, *, may_clear_warnings: bool) -> None:
        """Read the unread user variables; those that cannot be read stay unread and are lost on failover."""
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
        if variables.is_list_due and self._diagnostics.has_warnings and not may_clear_warnings:
            self._waits = True
            return
        status = writer.tracker.status
        try:
            await self._read_from(writer)
        except ConnectionLost, RemoteProtocolError, ServerError:
            variables.assign(None)
            return
        finally:
            writer.tracker.status = status
        self._journal.note_user_variables(writer)

    async def _read_from(self, writer: BackendConnection) -> None:
        variables = self._journal.user_variables
        has_counts = False
        if variables.is_list_due:
            has_counts = await self._list(writer)
        names = sorted(variables.unread)
        for first in range(0, len(names), VARIABLES_A_QUERY):
            some = names[first : first + VARIABLES_A_QUERY]
            columns: list[Column] = []
            [row] = await self._ask(writer, some, values_query(some), columns)
            if not has_counts:
                self._diagnostics.note_counts(row[0], row[1])
                has_counts = True
            found = read_values(some, columns, row)
            short = [name for name, variable in zip(some, found, strict=True) if variable is not None]
            variables.on_read(short, [variable for variable in found if variable is not None])
            for name in sorted(set(some) - set(short)):
                await self._read_long(writer, name)
        self._journal.hidden.on_read(State.VARIABLE, names)

    async def _read_long(self, writer: BackendConnection, name: str) -> None:
        """Read the long value of one user variable if the cache has space for it."""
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
        """Run a query that names these user variables, in UTF-8 if a name is not ASCII."""
        if all(name.isascii() for name in names):
            return await writer.run((_QUERY + query,), columns)
        # SET changes the counts, but they are already saved, since only a listing yields non-ASCII names.
        there, back = await switch_to(writer, b"utf8mb4")
        return (await writer.run_all((*there, _QUERY + query, *back), columns))[len(there)]

    async def _list(self, writer: BackendConnection) -> bool:
        """List all user variables, and return whether FOUND_ROWS() and ROW_COUNT() were saved as well.

        The same round trip fetches the other state that a stored program may have left.
        """
        variables, before = self._journal.user_variables, dict(writer.variables)
        # No response has reported a SET @@name, a SET before an error, or the end of a SET STATEMENT inside a
        # program.
        names = _REPORTED + tuple(name for name in LEFT_BY_PROGRAMS if name.encode() in before)
        # The program may have escaped `rewrites.fixed_variables`.
        values = {name: f"@@{name}" for name in names} | {"unique_checks": "1"}
        force_report = b"SET " + ", ".join(map("=".join, values.items())).encode()
        queries = [list_query(), force_report, ASK_INSERT_IDS, _ASK_CHARACTER_SET]
        if misreports := not writer.reports_each_option:
            queries.append(ASK_MISREPORTED)
        if has_mask := REPORTED_SYNC_WAIT in before:
            # `KEEP_TRACKING` must suit servers without Galera, so the mask may no longer be tracked.
            queries.append(_ASK_SYNC_WAIT)
        if self._sees_locks:
            queries.append(ASK_USER_LOCKS)
        try:
            results = await writer.run_all(_QUERY + query for query in queries)
        except ServerError as error:
            if error.errno != Errno.UNKNOWN_TABLE:
                raise
            if self._sees_locks:
                self._sees_locks = False
                return await self._list(writer)
            variables.on_unlisted()
            return False
        [(role, *counts), *rows], _, [(*_, last_id, next_id)], *others = results
        self._diagnostics.note_counts(*counts)
        self._settings.on_role(writer, role)
        writer.variables[b"character_set_client"] = others.pop(0)[0][0] or b""
        if misreports:
            writer.keep_misreported(others.pop(0)[0])
        if has_mask:
            writer.variables[REPORTED_SYNC_WAIT] = others.pop(0)[0][0] or b"0"
        changed = {name: value for name, value in writer.variables.items() if before.get(name) != value}
        if has_mask and self._journal.sets(SYNC_WAIT):
            changed[REPORTED_SYNC_WAIT] = writer.variables[REPORTED_SYNC_WAIT]  # `before` may lack that SET
        if changed:
            await self._settings.on_hidden_changes(writer, changed)
        if others:
            self._settings.on_user_locks(others[0][0][2] != b"0")
        variables.on_listed([name_of(row[0] or b"") for row in rows])
        hidden = self._journal.hidden
        hidden.on_insert_id(int(last_id or 0), int(next_id or 0))
        hidden.on_read(State.VARIABLE)
        hidden.on_read(
            State.SETTING, ["ROLE", *(each.name for each in hidden.unread if is_tracked(each.name))]
        )
        return True
