"""Where a session's statements run: on the local MariaDB, on the leader's, or where the last one ran.

A read that waits for a leader, and goes back to a replica as soon as one can answer it.

It waits since none could when it began: the server was down or behind, or was lost with the read. That may
be over before the cluster has a leader, which without a majority never comes.
"""

from collections.abc import Callable
from functools import partial

import trio

from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.cluster.consistency import SessionConsistency
from wolfscale.proxy.errors import DataTooOld, NoLeader
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.read_only_transactions import LocalTransactions
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.routing import Route, Target, Wait, wait_for_replica
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.sql.set_statement import Scope
from wolfscale.proxy.state.settings_journal import belongs_to_leader

POLL_SECONDS = 0.2
"""How often the servers are chosen among while they tell nothing: one that has failed may be chosen again."""
RETRY_SECONDS = 1.0
"""A server that seemed to be able to answer, and was not, is tried again after this time."""
MAX_SERVERS = 3
"""A read that has lost so many is the leader's: perhaps it is what ends them."""


class ReplicaAvailable(Exception):
    """A replica can answer the read now; nothing of it was sent to a leader."""


class ReadAwaitingLeader:
    """A read that no replica has answered, and that waits for a leader.

    Attributes:
        until: how long it waits in all, by trio's clock.
    """

    def __init__(
        self,
        connections: Connections,
        consistency: SessionConsistency,
        route: Callable[[], Route],
        timeout: float,
        failed_before: int,
    ) -> None:
        """Begin to wait.

        Args:
            connections: the session's.
            consistency: what its reads must have seen.
            route: decides where the read would run now.
            timeout: how many seconds it waits in all.
            failed_before: `connections.failed_replicas` when the read began.
        """
        self.until = trio.current_time() + timeout
        self._connections = connections
        self._consistency = consistency
        self._route = route
        self._failed_before = failed_before

    async def until_writable(self) -> None:
        """Wait until the cluster has a leader that takes statements; a checkpoint.

        Raises:
            ReplicaAvailable: the read need not wait.
        """
        await trio.lowlevel.checkpoint()
        connections = self._connections
        served, retry_at = self._serves(), trio.current_time() + RETRY_SECONDS
        while not connections.backends.views.current.writable:
            with trio.move_on_after(POLL_SECONDS):
                await connections.backends.views.changes.wait()
            if await connections.reselect_reader():
                served = False
            if trio.current_time() >= retry_at:
                self._consistency.on_never_applied(connections.backends.views.progress.committed_sequence)
            serves = self._serves()
            if serves and (not served or trio.current_time() >= retry_at):
                raise ReplicaAvailable
            served = served and serves

    def _serves(self) -> bool:
        connections, chosen = self._connections, self._route()
        return (
            chosen.target is Target.LOCAL
            and chosen.wait is not Wait.APPLY
            and connections.may_read
            and connections.failed_replicas - self._failed_before < MAX_SERVERS
        )


class Executor:
    """Takes a session's statements to the server that runs them."""

    def __init__(self, runner: Runner) -> None:
        self._runner = runner
        self._connections = runner.connections
        self._facts = runner.facts
        self._consistency = runner.consistency
        self._local_transactions = LocalTransactions(runner)

    async def execute(self, statement: Statement, request: Request, sql: bytes = b"") -> None:
        """Run a statement and answer the client.

        Args:
            statement: what it is.
            request: the command.
            sql: its text, to be repeated on other connections if it sets something.

        Raises:
            ProxyError: what the client is to be told instead; nothing was sent to it.
            ServerError: likewise, from a server.
            ClientGone: the client is gone.
            PartlySent: the session cannot go on.
        """
        if (
            self._facts.local_transaction
            and request.command != Command.STMT_PREPARE
            and await self._local_transactions.run(statement, request, sql)
        ):
            return
        chosen = self._runner.route(statement)
        target = chosen.target
        if chosen.confirms:
            await self._runner.freshness.confirm()
        if target is Target.LOCAL or target is Target.FALLBACK:
            await self._read(statement, request, sql)
            return
        if target is Target.PREVIOUS:
            if await self._ask_local(statement, request, sql):
                return
        elif target is Target.EITHER and not belongs_to_leader(statement.assignments):
            connection = self._connections.any or self._connections.writer
            # In a transaction of the leader's, only that says whether it is open still.
            elsewhere = connection is None or not connection.leader
            if (
                elsewhere
                and not self._facts.in_transaction
                and await self._run_setting(statement, request, sql)
            ):
                return
        await self._runner.run_on_leader(statement, request, sql)

    async def _read(self, statement: Statement, request: Request, sql: bytes) -> None:
        """Run a read, or what begins a transaction of reads, here or, if need be, on the leader."""
        run_here = self._local_transactions.begin if statement.read_only_start else self._runner.run_locally
        failed_before, waiting = self._connections.failed_replicas, None
        while not await run_here(statement, request, sql):
            waiting = waiting or ReadAwaitingLeader(
                self._connections,
                self._consistency,
                partial(self._runner.route, statement),
                self._runner.limits.leader_seconds,
                failed_before,
            )
            try:
                await self._runner.run_on_leader(statement, request, sql, waiting)
            except ReplicaAvailable:
                continue
            except NoLeader as error:
                staleness, views = self._runner.limits.staleness, self._runner.views
                if staleness.is_exceeded(views.progress.applied_sequence):
                    raise DataTooOld(staleness.max_seconds) from error
                raise
            return

    async def _ask_local(self, statement: Statement, request: Request, sql: bytes) -> bool:
        """Ask the local connection about an earlier statement; false if that was the leader's."""
        knows = self._runner.earlier.who_knows(statement.asks)
        if knows.leader or knows is not self._connections.reader or knows.closed:
            return False
        try:
            if knows is not self._runner.last:
                await self._connections.bring_up_to_date(knows)
            await self._runner.run_on(knows, statement, request, sql)
        except (ConnectionLost, RemoteProtocolError):
            await self._connections.drop(knows)
            return False
        return True

    async def _run_setting(self, statement: Statement, request: Request, sql: bytes) -> bool:
        """SET and USE while only the local connection is open; the leader's learns of it when it opens."""
        connection = await self._connections.local()
        if connection is None:
            return False
        names_new = statement.schema or any(item.scope is Scope.ROLE for item in statement.assignments)
        wait = wait_for_replica(self._consistency, self._runner.views.progress.applied_sequence)
        if names_new and not await self._runner.freshness.wait(wait):
            return False
        try:
            await self._connections.bring_up_to_date(connection)
            return await self._runner.run_on(connection, statement, request, sql, may_decline=True)
        except (ConnectionLost, RemoteProtocolError):
            await self._connections.drop(connection)
            return False
        except ServerError:
            return False  # it refuses an earlier setting: the leader's word counts
