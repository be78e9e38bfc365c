"""The fast path: decides which traffic of a session is only passed on, without input or output.

A `FastPath` is asked about each command that a client sends and about each chunk of what a server answers. It
lets through what the session's task would only have passed on: plain reads that go to the local connection as
it is, statements for the leader's that need nothing before and nothing after, executions of what is prepared
there, pings. Everything else is the task's: then the fast path says so, and has changed nothing.
"""

import struct
from time import monotonic

from wolfscale.mysql.constants import Command
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.execution.prepared import PreparedStatements, preparing
from wolfscale.proxy.execution.prepared_requests import executed_in_place
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.relay.destinations import NO_TEXTS, Destinations
from wolfscale.proxy.relay.postponed import LONGEST_SET_BYTES, PostponedAnswers, Postponing, ok_packet
from wolfscale.proxy.relay.response_path import ResponsePath
from wolfscale.proxy.relay.verdict import DONE, HAND_OVER, SEND, Verdict
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.statement import RUNS_PROGRAMS, Kind
from wolfscale.proxy.state.routing import beginning
from wolfscale.proxy.statistics import Statistics

_QUERY = int(Command.QUERY)
_STMT_EXECUTE = int(Command.STMT_EXECUTE)
_STMT_PREPARE = int(Command.STMT_PREPARE)
_STMT_CLOSE = int(Command.STMT_CLOSE)
_PING = int(Command.PING)
_READ = Kind.READ
_TRANSACTION = Kind.TRANSACTION
_SETTINGS = Kind.SETTINGS
_WITH_ID = struct.Struct("<5xI")
"""A command about a prepared statement, from its header to that one's id."""


class FastPath(ResponsePath):
    """The decisions for one session."""

    __slots__ = (
        "_classifier",
        "_consistency",
        "_destinations",
        "_journal",
        "_may_lag",
        "_postponing",
        "_prepared",
    )

    def __init__(
        self,
        *,
        client_capabilities: int,
        runner: Runner,
        prepared: PreparedStatements,
        classifier: Classifier,
        statistics: Statistics,
        views: Views,
    ) -> None:
        super().__init__(
            client_capabilities=client_capabilities,
            runner=runner,
            prepared=prepared,
            statistics=statistics,
            views=views,
        )
        self._journal = runner.journal
        self._consistency = runner.consistency
        self._prepared = prepared
        self._classifier = classifier
        self._destinations = Destinations(runner, classifier)
        self._may_lag = runner.bounds.limits_lag
        self._postponing = Postponing(runner, client_capabilities)

    def look_again(self) -> None:
        """Something may have changed beside the fast path: the session's task has run, a connection broke."""
        self._seen = None
        # The task may have chosen another server to read from, which has views of its own.
        self._views = self._runner.views

    def request(self, data: bytes) -> Verdict:
        """A command has come.

        Args:
            data: one whole packet with its header, shorter than `MAX_PACKET_PAYLOAD`.

        Returns:
            SEND: `data` goes to `connection`; DONE: it is the answer; HAND_OVER.
        """
        # A command's number is 0; the session's task puts right what is not.
        if len(data) < 5 or data[3]:
            return HAND_OVER
        if self._views.current is not self._seen:
            self._look()
        destinations = self._destinations
        code = data[4]
        prepared = None
        if code == _QUERY:
            statement = destinations.texts.find(data[5:])
            if statement is None:
                return self._set(data[5:])
            self._classifier.hits += 1
        elif code == _STMT_EXECUTE:
            prepared = self._prepared.passable.get(data[5:9])
            if prepared is None:
                return HAND_OVER
            statement = prepared.statement
        elif code == _STMT_PREPARE and destinations.texts is not NO_TEXTS:
            statement = destinations.preparable.find(data[5:])
            if statement is None:
                return HAND_OVER
            self._classifier.hits += 1
        elif code == _STMT_CLOSE and len(data) == _WITH_ID.size:
            self.data = b""
            closed = self._prepared.close_at_once(_WITH_ID.unpack(data)[0])
            return DONE if closed else HAND_OVER
        elif code == _PING and len(data) == 5:
            return self._pong()
        else:
            return HAND_OVER
        if destinations.found_rows_kept and (statement.asks or not statement.keeps_found_rows):
            return HAND_OVER
        kind = statement.kind
        if kind is not _READ:
            connection = destinations.writer if statement.relayable else None
        else:
            if self._turned or (self._wrote and not destinations.leader_reads):
                self._look()
            if destinations.leader_reads:
                connection = destinations.writer if statement.relayable else None
            else:
                connection = destinations.reader
                progress = self._views.progress
                if destinations.follows and self._consistency.is_behind(progress.applied_sequence):
                    return HAND_OVER
                if self._may_lag and self._runner.bounds.lags(progress):
                    return HAND_OVER
        if connection is None:
            return self._set(data[5:]) if kind is _SETTINGS and code == _QUERY else HAND_OVER
        self._begins = None
        if code == _STMT_PREPARE:
            if not self._preparing.begin(statement, data[5:]):
                return HAND_OVER
            statement = preparing(statement)
        elif kind is _TRANSACTION:
            if not self._facts.in_transaction:
                text = data[5:] if prepared is None else prepared.sql
                ok = self._postponing.control(connection, statement, text)
                if ok is not None:
                    self._note_turn()
                    self._count(connection)
                    return self._answer(ok)
            if prepared is None:
                self._begins = beginning(statement, data[4:])
        if kind is not _READ:
            connection.committed_before = self._views.progress.committed[0]
            connection.may_have_run_programs |= kind in RUNS_PROGRAMS
        if prepared is None:
            self._asked = self.data = data
        else:
            executed = executed_in_place(data, prepared, connection)
            if executed is None:
                return HAND_OVER
            self._asked, self.data = prepared.sql, executed
        self.begin(code, statement, connection)
        if connection.postponed:
            self._postponed_answers = PostponedAnswers(connection, len(connection.postponed))
            self.data = connection.take_postponed() + self.data
        return SEND

    def _look(self) -> None:
        self._seen = self._views.current
        self._wrote = self._turned = False
        self._destinations.look(self._views)

    def _pong(self) -> Verdict:
        """The proxy is alive; of what lives on the leader's server, that has to say so itself."""
        if self._facts.is_pinned_by_transaction or self._journal.lives_on_leader:
            return HAND_OVER
        return self._answer(ok_packet(self._settings.status, self._capabilities))

    def _set(self, sql: bytes) -> Verdict:
        destinations = self._destinations
        connection = destinations.writer
        if connection is None or destinations.texts is NO_TEXTS or len(sql) >= LONGEST_SET_BYTES:
            return HAND_OVER
        ok = self._postponing.set_autocommit(connection, sql)
        if ok is None:
            return HAND_OVER
        self._seen = None
        self._count(connection)
        return self._answer(ok)

    def _answer(self, ok: bytes) -> Verdict:
        self.since = monotonic()
        self.data = ok
        return DONE
