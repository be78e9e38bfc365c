"""Opening a session's connection to the leader's server."""

import contextlib
import math
from collections.abc import Iterator

import trio

from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.backend.login import log_in
from wolfscale.proxy.backend.pool import ConnectionPool
from wolfscale.proxy.backend.remote_login import (
    RemoteLoginRefused,
    finish_login,
    login_request,
    pending_connection,
)
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.view import View
from wolfscale.proxy.execution.settings_replay import replay_settings
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal

LOGGING_IN = "Logging in to the leader"
"""A command waits for this when it was sent behind its connection's login."""


def may_follow_login(statement: Statement, request: Request) -> bool:
    """Tell whether a command needs nothing of its connection before it is sent, and can be sent again."""
    is_text = request.command in (Command.QUERY, Command.STMT_PREPARE)
    return is_text and not request.once and statement.relayable and statement.tables is None


class LeaderOpening:
    """Opens connections to leaders, one after the other, and tells each what the one before it had.

    Attributes:
        last_insert_id: what LAST_INSERT_ID() was on the leader's former connection; 0: nothing to be told.
        given_insert_id: what was SET there for the next insert, which has not come; 0: nothing.
    """

    def __init__(
        self,
        backends: Backends,
        journal: SettingsJournal,
        facts: RoutingFacts,
        limits: SessionLimits,
        pool: ConnectionPool,
    ) -> None:
        self.last_insert_id = 0
        self.given_insert_id = 0
        self._backends = backends
        self._journal = journal
        self._facts = facts
        self._limits = limits
        self._pool = pool
        self._scope: trio.CancelScope | None = None
        """Of the attempt that is under way."""

    def remember_insert_ids(self, connection: BackendConnection) -> None:
        """The connection is given up: the next one is told its LAST_INSERT_ID() and INSERT_ID."""
        self.last_insert_id = connection.last_insert_id or self.last_insert_id
        given, gtid = connection.given_insert_id
        self.given_insert_id = given if gtid == connection.last_gtid else 0

    async def leave(self, connection: BackendConnection, credentials: Credentials) -> bool:
        """Pool a connection to the server beside the node if nothing lives on it; say whether."""
        return (
            (not connection.leader or self._backends.views.current.is_leader)
            and self._is_free(connection, credentials)
            and await self._pool.keep(connection, credentials)
        )

    def _is_free(self, connection: BackendConnection, credentials: Credentials) -> bool:
        facts = self._facts
        return (
            connection.term == self._backends.views.current.term
            and credentials.reopens
            and not connection.sandboxed
            and not (facts.in_transaction or facts.local_transaction or connection.in_transaction)
            and not self._journal.lives_on_leader
        )

    def give_up(self) -> None:
        """End the attempt that is under way, if there is one."""
        if self._scope is not None:
            self._scope.cancel()

    async def open_in(
        self, view: View, credentials: Credentials, patience: trio.CancelScope | None, *, pipelined: bool
    ) -> BackendConnection:
        """Open a connection to the leader of this view, and tell it what the former one had.

        Args:
            view: names the leader.
            credentials: the client's.
            patience: bounds the wait for a leader, but not the wait for this session's turn while other
                sessions reach it; None: what bounds the caller holds for that too.
            pipelined: the caller has a statement for `finish_login`, so the connection may be a pending one.

        Raises:
            ConnectionLost, OSError, RemoteProtocolError, trio.TooSlowError: it is gone or leads no more.
            ServerError: it refuses the session's user or settings.
        """
        with _suspended(None if view.is_leader else patience):
            return await self._open(view, credentials, self._settings(view) if pipelined else None)

    def _settings(self, view: View) -> list[bytes] | None:
        """List the commands that restore the session; None if they cannot go with the login."""
        journal, facts = self._journal, self._facts
        # A leader that hands over may refuse; for the rest the responses have to be seen.
        if view.ending or self.last_insert_id or self.given_insert_id or facts.profiles:
            return None
        if journal.pending_in_utf8(0, leader=True):
            return None
        return [*journal.pending(0, leader=True), *(facts.begin_to_repeat or facts.next_transaction)]

    async def _open(
        self, view: View, credentials: Credentials, settings: list[bytes] | None
    ) -> BackendConnection:
        with trio.fail_after(self._limits.open_seconds) as self._scope:
            if view.is_leader:
                stream = await self._backends.open_local(credentials.proxy_header)
                writer = await log_in(stream, credentials, leader=True, term=view.term)
            else:
                writer = await self._open_elsewhere(view, credentials, settings, self._scope)
        if self._backends.views.current.term != view.term:
            await writer.quit()
            raise ConnectionLost("the leader changed meanwhile")
        if writer.is_pending:
            writer.applied_settings = self._journal.last_number
            return writer
        try:
            if self.last_insert_id:
                await writer.run((b"%cSET last_insert_id=%d" % (Command.QUERY, self.last_insert_id),))
            if self.given_insert_id:
                await writer.run((b"%cSET insert_id=%d" % (Command.QUERY, self.given_insert_id),))
            if begins := self._facts.begin_to_repeat or self._facts.next_transaction:
                await replay_settings(writer, self._journal, self._facts)
                await writer.run(begins)
        except BaseException:
            await writer.abort()
            raise
        writer.last_insert_id, self.last_insert_id = self.last_insert_id, 0
        writer.given_insert_id, self.given_insert_id = (self.given_insert_id, ""), 0
        return writer

    async def _open_elsewhere(
        self, view: View, credentials: Credentials, settings: list[bytes] | None, bound: trio.CancelScope
    ) -> BackendConnection:
        # That has a bound of its own, from when it is this session's turn.
        bound.deadline = math.inf
        request = login_request(credentials, view.term, settings)
        requested = await self._backends.request_login(request, pipelined=settings is not None)
        stream = requested or await self._backends.open_leader(credentials.proxy_header)
        bound.deadline = trio.current_time() + self._limits.open_seconds
        if requested is None:
            return await log_in(stream, credentials, leader=True, term=view.term)
        writer = pending_connection(stream, credentials, view.term)
        if settings is None:
            try:
                await finish_login(writer)
            except RemoteLoginRefused as refused:
                raise refused.error or refused from None
        return writer


@contextlib.contextmanager
def _suspended(scope: trio.CancelScope | None) -> Iterator[None]:
    """Let a deadline not pass meanwhile; afterwards it holds again."""
    if scope is None:
        yield
        return
    until, scope.deadline = scope.deadline, math.inf
    try:
        yield
    finally:
        scope.deadline = until
