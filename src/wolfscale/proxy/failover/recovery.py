"""A statement takes effect at most once, although its leader may be lost before it responds."""

from contextlib import AbstractAsyncContextManager

from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.failover.commit_markers import mark_commit
from wolfscale.proxy.failover.lost_responses import LostResponses
from wolfscale.proxy.failover.second_runs import may_write_twice, reading_only
from wolfscale.proxy.rules.statement import Statement


class StatementRecovery:
    """This class prepares a session's statements for the loss of their leader, and acts on that loss."""

    def __init__(self, runner: Runner, client: PacketStream, client_capabilities: int) -> None:
        # Keeping the runner would form a reference cycle, which only the garbage collector frees.
        self._facts = runner.facts
        self._exchange = runner.exchange
        self._lost_responses = LostResponses(
            client=client,
            client_capabilities=client_capabilities,
            connections=runner.connections,
            backends=runner.connections.backends,
            settings=runner.settings,
            outcomes=runner.outcomes,
            limits=runner.limits,
        )

    async def mark_commit(self, writer: BackendConnection, statement: Statement) -> None:
        """Make sure that the log will name the connection, if the statement is a COMMIT."""
        await mark_commit(writer, statement, self._facts.transaction)

    def second_run(
        self, writer: BackendConnection, statement: Statement
    ) -> AbstractAsyncContextManager[None] | None:
        """Return the context that keeps a retried query from writing, or None if the statement needs none."""
        self._exchange.runs_again &= may_write_twice(statement, self._facts)
        return reading_only(writer) if self._exchange.runs_again else None

    async def on_lost(
        self, writer: BackendConnection, statement: Statement, sql: bytes, error: Exception
    ) -> bool:
        """Respond for a leader whose connection broke; return False if the statement can run again."""
        return await self._lost_responses.answer(writer, statement, sql, error)
