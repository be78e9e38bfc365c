"""A statement takes effect at most once, although its leader may be lost before it responds."""

from contextlib import AbstractAsyncContextManager, suppress
from typing import NoReturn

from wolfscale.common.reports.deadly_statements import Ending
from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.own_queries import select
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import CommandCutShort, NotExecuted
from wolfscale.proxy.cluster.consistency import sequence_of
from wolfscale.proxy.errors import CutInTwo, DiagnosticsLost, OutcomeUnknown, TransactionLost, is_interruption
from wolfscale.proxy.execution.connections import Phase
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.failover.commit_markers import mark_commit
from wolfscale.proxy.failover.lost_responses import LostResponses, Undecidable
from wolfscale.proxy.failover.remedies import Loss, Remedy, remedy_for
from wolfscale.proxy.failover.second_runs import may_write_twice, reading_only
from wolfscale.proxy.rules.statement import Kind, Statement, Trait


class StatementRecovery:
    """This class prepares a session's statements for the loss of their leader, and acts on that loss."""

    def __init__(self, context: SessionContext, client: PacketStream, client_capabilities: int) -> None:
        self._facts = context.facts
        self._transaction = context.facts.transaction
        self._connections = context.connections
        self._consistency = context.consistency
        self._statistics = context.statistics
        self._exchange = context.exchange
        self._journal, self._meter = context.journal, context.meter
        self._lost_responses = LostResponses(
            client=client,
            client_capabilities=client_capabilities,
            connections=context.connections,
            backends=context.connections.backends,
            settings=context.settings,
            outcomes=context.outcomes,
            limits=context.limits,
        )

    async def mark_commit(self, writer: BackendConnection, statement: Statement) -> None:
        """Make sure that the log will name the connection, if the statement is a COMMIT."""
        await mark_commit(writer, statement, self._transaction)

    def second_run(
        self, writer: BackendConnection, statement: Statement
    ) -> AbstractAsyncContextManager[None] | None:
        """Return the context that keeps a retried query from writing, or None if the statement needs none."""
        self._exchange.runs_again &= may_write_twice(statement, self._facts)
        return reading_only(writer) if self._exchange.runs_again else None

    def can_run_again(self, statement: Statement) -> bool:
        """Return whether a statement whose response was lost may simply be retried."""
        return remedy_for(self._loss(statement)) is Remedy.RETRY

    async def on_lost(
        self, writer: BackendConnection, statement: Statement, sql: bytes, error: Exception
    ) -> bool:
        """Respond for a leader whose connection broke; return False if the statement can run again.

        Raises:
            ProxyError: the transaction is lost, or the outcome is unknown.
            ClientGone: the client has disconnected.
        """
        self._connections.check_alive()
        await self._exchange.lost_servers.examine()
        loss = self._loss(statement, error)
        if remedy_for(loss, at_best=Remedy.ASK_LOG) is Remedy.ASK_LOG:
            schema = self._journal.schema if self._exchange.command == Command.QUERY else self._meter.schema
            with suppress(Undecidable):
                if has_responded := await self._lost_responses.respond(writer, loss, sql, schema, error):
                    self._exchange.lost_servers.end()
                return has_responded
        return await self.give_up(statement, error)

    async def has_committed_nothing(self, writer: BackendConnection) -> bool:
        """Return whether the log proves that the tagged DML of a lost connection has committed nothing."""
        return await self._lost_responses.has_committed_nothing(writer)

    async def give_up(self, statement: Statement, error: Exception) -> NoReturn:
        """Raise the error for a lost statement that is neither retried nor looked up in the log."""
        self._connections.check_alive()
        loss = self._loss(statement, error)
        await self._connections.lose_transaction()
        if remedy_for(loss, at_best=Remedy.REPLAY) is Remedy.REPLAY:
            raise TransactionLost from error
        if loss.is_cut_short:
            self._statistics.transactions_lost += loss.ends_transaction
            raise NotExecuted("The cluster's leader was lost", rolled_back=loss.ends_transaction) from error
        if statement.kind is Kind.DIAGNOSTICS:
            raise DiagnosticsLost
        # The node interrupts a procedure by ending its connection. A session that goes on would take the
        # error for that of one statement, and commit the rest of its transaction.
        is_interrupted = self._exchange.lost_servers.ending is Ending.NODE and not statement.one_result
        if is_interrupted and (not loss.ends_transaction or self._connections.phase is Phase.STOPPED):
            self._transaction.reset()
            raise CutInTwo from error
        raise OutcomeUnknown(
            "The connection to the cluster's leader broke before it responded, so it is unknown whether the "
            "statement was executed. Check the data before you run it again"
        ) from error

    async def check_nothing_committed(
        self, writer: BackendConnection, statement: Statement, error: ServerError
    ) -> None:
        """Check that a statement committed nothing before a leader that is stepping down aborted it.

        Raises:
            CutInTwo: a procedure, a multi-statement query or a statement on a non-transactional table had
                already committed something.
            ProxyError: the outcome is unknown.
        """
        if not is_interruption(error) and statement.one_result and not statement.needs_marker:
            return  # the statement was refused at its start or rolled back at its end
        is_alone = statement.one_result and not self._transaction.state.dies_with_connection
        if is_alone and Trait.ALTERS in statement.traits:
            return  # its last GTID may be that of ROLLBACK ALTER
        try:
            [gtid] = await writer.ask(select("@@last_gtid"))
        except (ConnectionLost, ServerError) as lost:
            await self.give_up(statement, lost)
        committed = sequence_of((gtid or b"").decode())
        if committed > max(writer.committed_before, sequence_of(writer.last_gtid)):
            self._transaction.reset()
            self._consistency.on_written(committed)
            await self._connections.drop_writer()
            raise CutInTwo

    def _loss(self, statement: Statement, error: Exception | None = None) -> Loss:
        is_cut_short = isinstance(error, CommandCutShort)
        return Loss(statement=statement, state=self._transaction.state, is_cut_short=is_cut_short)
