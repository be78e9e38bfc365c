"""Statements whose answer is known before they run: a server gets them with the session's next command.

BEGIN and SET autocommit stand around each transaction of most applications, and pools send a ROLLBACK at the
end. Each would be a journey to the leader by itself.
"""

import functools
import re

from wolfscale.mysql.constants import Capability, Command, Status
from wolfscale.mysql.framing import packet, read_header
from wolfscale.mysql.results import OK_HEADER, Ok, build_ok, parse_error
from wolfscale.mysql.session_track import SessionChanges, build_session_changes
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.sql.set_statement import Assignment, Scope

MAX_SET_BYTES = 48
"""A longer text is none that sets autocommit alone, or one of a person."""

_begins = re.compile(rb"\s*+(?:BEGIN(?:\s++WORK)?+|START\s++TRANSACTION)\s*+", re.IGNORECASE).fullmatch
_sets_autocommit = re.compile(
    rb"\s*+SET\s++(?:SESSION\s++|@@(?:SESSION\.)?+)?+AUTOCOMMIT\s*+=\s*+(?:(1|ON|TRUE)|0|OFF|FALSE)\s*+",
    re.IGNORECASE,
).fullmatch
_QUERY = bytes((Command.QUERY,))
_SETS_AUTOCOMMIT = _QUERY + b"SET autocommit="
_AUTOCOMMIT = Assignment(scope=Scope.SESSION, name="AUTOCOMMIT", constant=True)
_AUTOCOMMIT_BIT = int(Status.AUTOCOMMIT)
_STATE_CHANGED = int(Status.SESSION_STATE_CHANGED)
_TABLE_LOCKS = int(Effect.TABLE_LOCKS)
_TRACKS_TRANSACTIONS = "SESSION_TRACK_TRANSACTION_INFO"
_TRACKS_VARIABLES = "SESSION_TRACK_SYSTEM_VARIABLES"


class Deferral:
    """Answers such statements of one session in its server's place."""

    __slots__ = (
        "_capabilities",
        "_ending",
        "_facts",
        "_is_told_of_sessions",
        "_journal",
        "_runner",
    )

    def __init__(self, runner: Runner, client_capabilities: int) -> None:
        self._ending = b""
        """The newest end of a transaction that was postponed."""
        self._runner = runner
        self._facts = runner.facts
        self._journal = runner.journal
        self._capabilities = client_capabilities
        self._is_told_of_sessions = bool(client_capabilities & Capability.SESSION_TRACK)

    def control(self, writer: BackendConnection, statement: Statement, sql: bytes) -> bytes | None:
        """Answer what begins or ends a transaction while none is open.

        Args:
            writer: would have been sent it now.
            statement: what it is.
            sql: its text.

        Returns:
            The OK packet; None: its server has to say it.
        """
        tracks = self._is_told_of_sessions and self._journal.sets(_TRACKS_TRANSACTIONS)
        if tracks or not self._is_possible(writer):
            return None
        command = _QUERY + sql
        if _begins(sql):
            writer.deferred += (command,)
            self._facts.note_transaction(True, command)
        elif (statement.commit or statement.rollback) and not _chains(writer):
            # A pool sends one each time: the newest is enough, behind a SET.
            writer.deferred = (*self._without_ending(writer), command)
            self._ending = command
        else:
            return None
        return self._ok(writer)

    def set_autocommit(self, writer: BackendConnection, sql: bytes) -> bytes | None:
        """The same for one that sets autocommit and nothing else."""
        match = _sets_autocommit(sql)
        if match is None or not self._is_possible(writer) or self._is_told_otherwise():
            return None
        on = match[1] is not None
        command = b"SET autocommit=%d" % on
        self._journal.add_settings((_AUTOCOMMIT,), command)
        self._facts.autocommit = on
        writer.applied_settings = self._journal.last_number
        # An application that sets it back and forth has its server told once.
        others = [each for each in self._without_ending(writer) if not each.startswith(_SETS_AUTOCOMMIT)]
        writer.deferred = (*others, _QUERY + command)
        self._spare_reader(on)
        changes = SessionChanges(variables={b"autocommit": b"ON" if on else b"OFF"})
        return self._ok(writer, build_session_changes(changes))

    def _is_told_otherwise(self) -> bool:
        """Whether the client has chosen itself of which variables it is told."""
        return self._is_told_of_sessions and self._journal.sets(_TRACKS_VARIABLES)

    def _is_possible(self, writer: BackendConnection) -> bool:
        """Whether nothing is open that such a statement would end, and nobody looks at when it runs."""
        facts = self._facts
        if not facts.autocommit and writer.tracker.error is not None:
            return False  # a transaction may have begun with it, which errors do not tell
        return not (
            facts.in_transaction
            or facts.local_transaction
            or facts.next_transaction
            or facts.profiles
            or facts.foreign_syntax
            or int(facts.effects) & _TABLE_LOCKS
        )

    def _spare_reader(self, autocommit: bool) -> None:
        """Where a server for reads has not been told of a change, it need not hear that it is taken back."""
        reader = self._runner.connections.reader
        if reader is None or bool(reader.tracker.status & _AUTOCOMMIT_BIT) is not autocommit:
            return
        known = reader.applied_settings
        if len(self._journal.pending(known, leader=False)) == 1 and not self._journal.pending_in_utf8(
            known, leader=False
        ):
            reader.applied_settings = self._journal.last_number

    def _without_ending(self, writer: BackendConnection) -> list[bytes]:
        """What is postponed there but for the end of a transaction, which another one makes superfluous."""
        return [each for each in writer.deferred if each != self._ending]

    def _ok(self, writer: BackendConnection, session_data: bytes = b"") -> bytes:
        self._runner.last = writer
        earlier = self._runner.earlier
        if writer is not earlier.only:
            earlier.note_unseen(writer)
        return ok_packet(self._runner.settings.status, self._capabilities, session_data)


@functools.lru_cache(maxsize=256)
def ok_packet(status: int, client_capabilities: int, session_data: bytes = b"") -> bytes:
    """The whole answer to a command that has changed no row."""
    return packet(build_ok(Ok(status=status, session_data=session_data), client_capabilities), 1)


def _chains(writer: BackendConnection) -> bool:
    """Whether the end of a transaction begins another one."""
    return writer.variables.get(b"completion_type") == b"CHAIN"


class DeferredResponses:
    """Takes the answers to postponed statements out of what comes before a command's own (sans-IO)."""

    __slots__ = ("_connection", "_due", "_rest")

    def __init__(self, connection: BackendConnection, due: int) -> None:
        self._connection = connection
        self._due = due
        self._rest = b""

    def feed(self, data: bytes) -> bytes:
        """What follows them of these bytes; perhaps nothing.

        Raises:
            ServerError: one of them is no OK.
        """
        data = self._rest + data
        while self._due:
            end = 4 + (read_header(data)[0] & 0xFFFFFF) if len(data) >= 4 else 4
            if len(data) < max(end, 5):
                self._rest = data
                return b""
            if data[4] != OK_HEADER:
                raise parse_error(data[4:end])
            # Of statements without rows: behind the two numbers, which are 0. An error after it tells none.
            self._connection.tracker.status = (data[7] | data[8] << 8) & ~_STATE_CHANGED
            self._due -= 1
            data = data[end:]
        self._rest = b""
        return data
