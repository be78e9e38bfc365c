"""The proxy responds at once to statements whose result is known, and sends them with the next command.

Most applications wrap each transaction in BEGIN or SET autocommit, and pools send a ROLLBACK at the end. Each
of these would otherwise cost a round trip to the leader. Many drivers also begin a session with SET NAMES for
the character set of their login.
"""

import functools
import re

from wolfscale.mysql.constants import Capability, Command, Status
from wolfscale.mysql.framing import packet, read_header
from wolfscale.mysql.results import OK_HEADER, Ok, build_ok, parse_error
from wolfscale.mysql.session_track import SessionChanges, build_session_changes
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.sql.set_statement import NAMES, Assignment, Scope

MAX_SET_BYTES = 48
"""A longer statement does more than set autocommit, or was typed by a person, and is not deferred."""

_begins = re.compile(
    rb"\s*+(?:BEGIN(?:\s++WORK)?+|START\s++TRANSACTION)\s*+(?:/\* [^*]*+\*/\s*+)?+", re.IGNORECASE
).fullmatch
_sets_autocommit = re.compile(
    rb"\s*+SET\s++(?:SESSION\s++|@@(?:SESSION\.)?+)?+AUTOCOMMIT\s*+=\s*+(?:(1|ON|TRUE)|0|OFF|FALSE)\s*+",
    re.IGNORECASE,
).fullmatch
_sets_names = re.compile(
    rb"SET NAMES ('?)utf8mb4\1(?: COLLATE ('?)utf8mb4_(?:bin|general_ci|unicode_ci|unicode_520_ci)\2)?",
    re.IGNORECASE,
).fullmatch
"""Every server has these collations, so it accepts the statement."""
_IN_UTF8 = {b"character_set_" + part: b"utf8mb4" for part in (b"client", b"connection", b"results")}
_REPORTS_UTF8 = build_session_changes(SessionChanges(variables=_IN_UTF8))
_QUERY = bytes((Command.QUERY,))
_SETS_AUTOCOMMIT = _QUERY + b"SET autocommit="
_AUTOCOMMIT = Assignment(scope=Scope.SESSION, name="AUTOCOMMIT", constant=True)
_AUTOCOMMIT_BIT = int(Status.AUTOCOMMIT)
_STATE_CHANGED = int(Status.SESSION_STATE_CHANGED)
_TABLE_LOCKS = int(Effect.TABLE_LOCKS)
_TRACKS_TRANSACTIONS = "SESSION_TRACK_TRANSACTION_INFO"
_TRACKS_VARIABLES = "SESSION_TRACK_SYSTEM_VARIABLES"


class Deferral:
    """A deferral responds to one session's BEGIN, empty COMMIT and usual SETs in its server's place."""

    __slots__ = (
        "_capabilities",
        "_context",
        "_ending",
        "_facts",
        "_journal",
        "_tracks_session",
    )

    def __init__(self, context: SessionContext, client_capabilities: int) -> None:
        self._ending = b""
        """This command is the newest COMMIT or ROLLBACK that was deferred."""
        self._context = context
        self._facts = context.facts
        self._journal = context.journal
        self._capabilities = client_capabilities
        self._tracks_session = bool(client_capabilities & Capability.SESSION_TRACK)

    def control(self, writer: BackendConnection, statement: Statement, sql: bytes) -> bytes | None:
        """Defer a BEGIN, COMMIT or ROLLBACK while no transaction is open.

        Args:
            writer: the connection to the leader, which gets the statement later.
            statement: the statement's classification.
            sql: the statement.

        Returns:
            The OK packet for the client, or None if the server must run the statement now.
        """
        tracks = self._tracks_session and self._journal.sets(_TRACKS_TRANSACTIONS)
        if tracks or not self._is_possible():
            return None
        command = _QUERY + sql
        if _begins(sql):
            writer.deferred += (command,)
            self._facts.transaction.on_begun(command)
        elif (statement.commit or statement.rollback) and not _chains(writer):
            # A pool sends a ROLLBACK each time. Only the newest is needed, and it goes after any deferred
            # SET.
            writer.deferred = (*self._without_ending(writer), command)
            self._ending = command
        else:
            return None
        return self._ok(writer)

    def set_autocommit(self, writer: BackendConnection, sql: bytes) -> bytes | None:
        """Defer a statement that only sets autocommit; return its OK packet, or None if it must run now."""
        match = _sets_autocommit(sql)
        if match is None or not self._is_possible() or self._has_own_tracked_variables():
            return None
        on = match[1] is not None
        command = b"SET autocommit=%d" % on
        self._journal.add_settings((_AUTOCOMMIT,), command)
        self._facts.autocommit = on
        self._journal.note_applied(writer)
        # If an application toggles autocommit, its server gets only the last value.
        others = [each for each in self._without_ending(writer) if not each.startswith(_SETS_AUTOCOMMIT)]
        writer.deferred = (*others, _QUERY + command)
        self._skip_restore_on_reader(on)
        changes = SessionChanges(variables={b"autocommit": b"ON" if on else b"OFF"})
        return self._ok(writer, build_session_changes(changes))

    def set_names(self, sql: bytes) -> bytes | None:
        """Defer a SET NAMES that changes no dialect; return its OK packet, or None if it must run now.

        The session must have sent no server a statement, so that it has only the connection of its login.
        """
        connection = self._context.last
        if (
            self._context.exchange.command
            or not _sets_names(sql)
            or connection.variables.get(b"character_set_client") != b"utf8mb4"
            or not connection.is_relayable(self._journal.last_number)
            or self._facts.chosen_node
            or not self._is_possible()
        ):
            return None
        self._journal.add_settings((NAMES,), sql)
        self._journal.note_applied(connection)
        connection.variables |= _IN_UTF8
        others = [each for each in connection.deferred if not _sets_names(each[1:])]
        connection.deferred = (*others, _QUERY + sql)
        return self._ok(connection, _REPORTS_UTF8)

    def _has_own_tracked_variables(self) -> bool:
        """Return whether the client has set its own list of tracked system variables."""
        return self._tracks_session and self._journal.sets(_TRACKS_VARIABLES)

    def _is_possible(self) -> bool:
        """Return whether a deferred statement would end nothing, and its delay would go unnoticed."""
        facts = self._facts
        return facts.transaction.is_clean and not (
            facts.profiles or facts.foreign_syntax or int(facts.effects) & _TABLE_LOCKS
        )

    def _skip_restore_on_reader(self, autocommit: bool) -> None:
        """Do not restore autocommit on the local connection if a change that it never got is undone."""
        reader = self._context.connections.reader
        if reader is None or bool(reader.tracker.status & _AUTOCOMMIT_BIT) is not autocommit:
            return
        known = reader.applied_settings
        if len(self._journal.pending(known, leader=False)) == 1 and not self._journal.pending_in_utf8(
            known, leader=False
        ):
            self._journal.note_applied(reader)

    def _without_ending(self, writer: BackendConnection) -> list[bytes]:
        """Return the deferred commands without the last COMMIT or ROLLBACK, which a new one replaces."""
        return [each for each in writer.deferred if each != self._ending]

    def _ok(self, connection: BackendConnection, session_data: bytes = b"") -> bytes:
        self._context.exchange.connection = connection
        diagnostics = self._context.diagnostics
        if connection is not diagnostics.only:
            diagnostics.note_unseen(connection)
        return ok_packet(self._context.settings.status, self._capabilities, session_data)


@functools.lru_cache(maxsize=256)
def ok_packet(status: int, client_capabilities: int, session_data: bytes = b"") -> bytes:
    """Build the complete OK packet for a command that has changed no rows."""
    return packet(build_ok(Ok(status=status, session_data=session_data), client_capabilities), 1)


def _chains(writer: BackendConnection) -> bool:
    """Return whether COMMIT and ROLLBACK begin a new transaction (`completion_type` is CHAIN)."""
    return writer.variables.get(b"completion_type") == b"CHAIN"


class DeferredResponses:
    """This parser removes the responses to deferred statements, which precede the client's response."""

    __slots__ = ("_connection", "_due", "_rest")

    def __init__(self, connection: BackendConnection, due: int) -> None:
        """Expect `due` responses."""
        self._connection = connection
        self._due = due
        self._rest = b""

    def feed(self, data: bytes) -> bytes:
        """Skip the responses to deferred statements, and return the remaining bytes, which may be none.

        Raises:
            ServerError: a deferred statement has failed.
        """
        data = self._rest + data
        while self._due:
            end = 4 + (read_header(data)[0] & 0xFFFFFF) if len(data) >= 4 else 4
            if len(data) < max(end, 5):
                self._rest = data
                return b""
            if data[4] != OK_HEADER:
                raise parse_error(data[4:end])
            # The status follows two one-byte counts, which are 0. Keep it, since a later error has none.
            self._connection.tracker.status = (data[7] | data[8] << 8) & ~_STATE_CHANGED
            self._due -= 1
            data = data[end:]
        self._rest = b""
        return data
