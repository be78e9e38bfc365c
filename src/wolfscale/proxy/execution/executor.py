"""The executor runs each statement on the local MariaDB, on the leader, or where the previous one ran.

A read goes to the leader if no replica can run it: the server is down, lags, or was lost during the read.
While such a read waits for a leader, it returns to a replica as soon as one can run it. That may happen
before a leader is elected, and without a majority no leader ever is.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

import trio

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.cluster.consistency import SessionConsistency
from wolfscale.proxy.errors import (
    DataTooOld,
    NoLeader,
    NotOnChosenNode,
    OutcomeUnknown,
    TransactionLost,
)
from wolfscale.proxy.execution.access import checks_access
from wolfscale.proxy.execution.chosen_node import run_on_chosen_node
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.read_only_transactions import LocalTransactions
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.execution.services import Replay, Splits
from wolfscale.proxy.execution.unparsed_reads import try_leader
from wolfscale.proxy.routing import Route, Target, Wait
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.state.settings_journal import belongs_to_leader
from wolfscale.proxy.state.transaction.states import Split

POLL_SECONDS = 0.2
"""A waiting read reselects its replica this often without a new view, so a failed one may be retried."""
RETRY_SECONDS = 1.0
"""A replica that seemed able to run a read, but did not, is retried after this delay."""


class ReplicaAvailable(Exception):
    """A replica can now run the waiting read, and nothing has been sent to a leader."""


class ReadAwaitingLeader:
    """A read that no replica could run waits for a leader, or for a replica to become available.

    The time for which a server has run the read does not count towards the timeout.
    """

    def __init__(
        self,
        connections: Connections,
        consistency: SessionConsistency,
        route: Callable[[], Route],
        timeout: float,
    ) -> None:
        """Start the wait.

        Args:
            connections: the session's connections.
            consistency: the writes that the session's reads must see.
            route: a function that decides where the read would run now.
            timeout: the time to wait for each leader, in seconds.
        """
        self._timeout = self._seconds_left = timeout
        self._connections = connections
        self._consistency = consistency
        self._route = route

    @property
    def until(self) -> float:
        """Return the deadline of a wait that begins now, on trio's clock."""
        return trio.current_time() + self._seconds_left

    async def until_writable(self) -> None:
        """Wait until the cluster has a writable leader; this is a trio checkpoint.

        Raises:
            ReplicaAvailable: a replica can run the read now.
        """
        until = self.until
        await trio.lowlevel.checkpoint()
        connections = self._connections
        served, retry_at = self._serves(), trio.current_time() + RETRY_SECONDS
        while not connections.backends.views.current.writable:
            with trio.move_on_after(POLL_SECONDS):
                await connections.backends.views.changes.wait()
            if await connections.reselect_reader():
                served = False
            self._seconds_left = until - trio.current_time()
            if trio.current_time() >= retry_at:
                self._consistency.on_never_applied(connections.backends.views.progress.committed_sequence)
                if self._route().wait is Wait.RECEIVED:
                    raise ReplicaAvailable  # The node may know by now that its tables are not concerned.
            serves = self._serves()
            if serves and (not served or trio.current_time() >= retry_at):
                raise ReplicaAvailable
            served = served and serves
        self._seconds_left = self._timeout

    def _serves(self) -> bool:
        connections, chosen = self._connections, self._route()
        return (
            chosen.target is Target.LOCAL
            and chosen.wait not in (Wait.APPLY, Wait.RECEIVED)
            and connections.may_read
        )


class Executor:
    """The executor dispatches each statement of a session to the server that should run it.

    Attributes:
        replay: the object that restores the open transaction on a new leader.
    """

    def __init__(self, runner: Runner, splits: Splits, replay: Replay) -> None:
        self.replay = replay
        self._runner = runner
        self._context = context = runner.context
        self._connections = context.connections
        self._facts = context.facts
        self._consistency = context.consistency
        self._local_transactions = LocalTransactions(runner)
        self._splits = splits

    async def execute(self, statement: Statement, request: Request, sql: bytes = b"") -> None:
        """Run a statement and respond to the client, after a replay if its transaction is lost.

        Args:
            statement: the statement's classification.
            request: the command to send.
            sql: the statement's SQL, which is repeated on other connections if it changes settings.

        Raises:
            ProxyError: the client should get this error instead; nothing has been sent to it.
            ServerError: the client should get this error from a server; nothing has been sent to it.
            ClientGone: the client has disconnected.
            PartlySent: the client has received part of a response, so the session cannot continue.
        """
        await self._context.follower_waits.before_statement(statement)
        self._context.statistics.unparsed_reads += statement.unparsed
        while True:
            await self._context.exchange.lost_servers.check(statement)
            try:
                return await self._dispatch(statement, request, sql)
            except (TransactionLost, OutcomeUnknown) as error:
                await self.replay.recover(statement, error)

    async def describe(
        self, statement: Statement, tables: frozenset[TableName] | None, request: Request
    ) -> None:
        """Run a command that needs only the definitions of these tables, as `execute` does."""
        # In a transaction, a read with known tables would take a snapshot and locks for them.
        is_alone = self._facts.autocommit and self._facts.transaction.is_clean
        await self.execute(replace(statement, reads=tables) if is_alone else statement, request)

    async def _dispatch(self, statement: Statement, request: Request, sql: bytes) -> None:
        transaction = self._facts.transaction
        if self._facts.chosen_node:
            chosen = self._context.route(statement)
            if chosen.target is Target.NOWHERE:
                self._context.statistics.refused_statements += 1
                raise NotOnChosenNode(chosen.reason)
            if chosen.target is Target.CHOSEN:
                await run_on_chosen_node(self._runner, statement, request, sql)
                return
        if (
            transaction.is_read_only
            and request.command != Command.STMT_PREPARE
            and await self._local_transactions.run(statement, request, sql)
        ):
            return
        chosen = self._context.route(statement)
        is_split = chosen.wait is Wait.SPLIT or isinstance(transaction.state, Split)
        if is_split and await self._splits.run(statement, request, sql, chosen):
            return
        target = chosen.target
        if target is Target.LOCAL or target is Target.FALLBACK:
            if not statement.unparsed:
                await self._read(statement, request, sql)
            elif (parsed := await try_leader(self._runner, statement, request, sql)) is not None:
                await self._dispatch(parsed, request, sql)
            return
        if chosen.confirms:
            await self._context.freshness.before_leader(statement)
        if target is Target.PREVIOUS:
            if await self._ask_local(statement, request, sql):
                return
        elif target is Target.EITHER and not belongs_to_leader(statement.assignments):
            connection = self._connections.any or self._connections.writer
            # During a transaction on the leader, only the leader's response shows that it is still open.
            elsewhere = connection is None or not connection.leader
            if (
                elsewhere
                and not (transaction.state.on_leader or transaction.characteristics)
                and await self._run_setting(statement, request, sql)
            ):
                return
        await self._runner.run_on_leader(statement, request, sql)

    async def _read(self, statement: Statement, request: Request, sql: bytes) -> None:
        """Run a read or START TRANSACTION READ ONLY locally, falling back to the leader if necessary."""
        run_here = self._local_transactions.begin if statement.read_only_start else self._runner.run_locally
        waiting = None
        while not await run_here(statement, request, sql):
            waiting = waiting or ReadAwaitingLeader(
                self._connections,
                self._consistency,
                partial(self._context.route, statement),
                self._context.limits.leader_seconds,
            )
            await self._context.freshness.before_leader(statement)
            try:
                await self._runner.run_on_leader(statement, request, sql, waiting)
            except ReplicaAvailable:
                continue
            except NoLeader as error:
                staleness, views = self._context.limits.staleness, self._context.views
                if staleness.is_exceeded(views.progress.applied_sequence):
                    raise DataTooOld(staleness.max_seconds) from error
                raise
            return

    async def _ask_local(self, statement: Statement, request: Request, sql: bytes) -> bool:
        """Run a diagnostics statement locally; return False if the local connection lacks the values."""
        knows = self._context.diagnostics.who_knows(statement.asks)
        if knows.leader or knows not in self._connections.held or knows.closed:
            return False
        try:
            if knows is not self._context.last and await self._connections.may_restore_settings(
                knows, self._context.is_access_local
            ):
                await self._connections.bring_up_to_date(knows)
            await self._runner.run_on(knows, statement, request, sql)
        except ConnectionLost, RemoteProtocolError:
            await self._connections.drop(knows)
            return False
        return True

    async def _run_setting(self, statement: Statement, request: Request, sql: bytes) -> bool:
        """Run a SET or USE on the local connection; it is repeated on the leader connection later."""
        is_local = self._context.is_access_local
        connection = await self._connections.local(is_local)
        if connection is None or (checks_access(statement) and not await is_local()):
            return False
        try:
            await self._connections.bring_up_to_date(connection)
            return await self._runner.run_on(connection, statement, request, sql, may_decline=True)
        except ConnectionLost, RemoteProtocolError:
            await self._connections.drop(connection)
            return False
        except ServerError:
            return False  # the replica rejects an earlier setting, so the leader decides
