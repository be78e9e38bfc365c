"""Opening a session's connection to the leader's server."""

import contextlib
import math
from collections.abc import Iterator

import trio

from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.backend.log_in import log_in, log_in_again
from wolfscale.proxy.backend.spare_connections import SpareConnections
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.bounds import Bounds
from wolfscale.proxy.cluster.view import View
from wolfscale.proxy.execution.telling import tell_settings
from wolfscale.proxy.state.routing import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal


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
        bounds: Bounds,
        spare_connections: SpareConnections,
    ) -> None:
        self.last_insert_id = 0
        self.given_insert_id = 0
        self._backends = backends
        self._journal = journal
        self._facts = facts
        self._bounds = bounds
        self._spare_connections = spare_connections
        self._scope: trio.CancelScope | None = None
        """Of the attempt that is under way."""

    def remember_insert_ids(self, connection: BackendConnection) -> None:
        """The connection is given up: the next one is told its LAST_INSERT_ID() and INSERT_ID."""
        self.last_insert_id = connection.last_insert_id or self.last_insert_id
        given, gtid = connection.given_insert_id
        self.given_insert_id = given if gtid == connection.last_gtid else 0

    async def leave(self, connection: BackendConnection, credentials: Credentials, *, local: bool) -> bool:
        """Leave one of the session's connections to other sessions if nothing lives on it; say whether.

        Args:
            connection: the one.
            credentials: the client's.
            local: also if it is one to the server beside the node.
        """
        is_local = not connection.leader or self._backends.views.current.is_leader
        return (
            (local or not is_local)
            and self._is_free(connection, credentials)
            and await self._spare_connections.keep(connection, credentials, local=is_local)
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
        self, view: View, credentials: Credentials, patience: trio.CancelScope | None
    ) -> BackendConnection:
        """Open a connection to the leader of this view, and tell it what the former one had.

        Args:
            view: names the leader.
            credentials: the client's.
            patience: bounds the wait for a leader, but not the wait for this session's turn while other
                sessions reach it; None: what bounds the caller holds for that too.

        Raises:
            ConnectionLost, OSError, RemoteProtocolError, trio.TooSlowError: it is gone or leads no more.
            ServerError: it refuses the session's user or settings.
        """
        with _suspended(None if view.is_leader else patience):
            return await self._open(view, credentials)

    async def _open(self, view: View, credentials: Credentials) -> BackendConnection:
        with trio.fail_after(self._bounds.open_seconds) as self._scope:
            if view.is_leader:
                stream = await self._backends.open_local(credentials.proxy_header)
                writer = await log_in(stream, credentials, leader=True, term=view.term)
            else:
                writer = await self._take_spare(view, credentials) or await self._open_elsewhere(
                    view, credentials, self._scope
                )
        if self._backends.views.current.term != view.term:
            await writer.quit()
            raise ConnectionLost("the leader changed meanwhile")
        try:
            if self.last_insert_id:
                await writer.run((b"%cSET last_insert_id=%d" % (Command.QUERY, self.last_insert_id),))
            if self.given_insert_id:
                await writer.run((b"%cSET insert_id=%d" % (Command.QUERY, self.given_insert_id),))
            if begins := self._facts.begin_to_repeat or self._facts.next_transaction:
                await tell_settings(writer, self._journal, self._facts)
                await writer.run(begins)
        except BaseException:
            await writer.abort()
            raise
        writer.last_insert_id, self.last_insert_id = self.last_insert_id, 0
        writer.given_insert_id, self.given_insert_id = (self.given_insert_id, ""), 0
        return writer

    async def _open_elsewhere(
        self, view: View, credentials: Credentials, bound: trio.CancelScope
    ) -> BackendConnection:
        # That has a bound of its own, from when it is this session's turn.
        bound.deadline = math.inf
        stream = await self._backends.open_leader(credentials.proxy_header)
        bound.deadline = trio.current_time() + self._bounds.open_seconds
        return await log_in(stream, credentials, leader=True, term=view.term)

    async def _take_spare(self, view: View, credentials: Credentials) -> BackendConnection | None:
        spare = self._spare_connections.take(credentials, view.term)
        if spare is not None:
            # Whoever is refused on it is told why on one of its own.
            journal = self._journal
            known, settings = journal.last_number, journal.pending(0, leader=True)
            if journal.pending_in_utf8(0, leader=True) or self._facts.profiles:
                known, settings = 0, []  # `tell_settings` knows how
            with contextlib.suppress(ConnectionLost, ServerError, RemoteProtocolError):
                writer, _ = await log_in_again(spare, credentials, settings)
                writer.applied_settings = known
                return writer
        return None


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
