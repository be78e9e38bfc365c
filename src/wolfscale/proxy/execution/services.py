"""These protocols declare what a statement's execution needs from the packages `split` and `failover`."""

from contextlib import AbstractAsyncContextManager
from typing import NoReturn, Protocol

from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.errors import OutcomeUnknown, TransactionLost
from wolfscale.proxy.routing import Route
from wolfscale.proxy.rules.statement import Statement


class Splits(Protocol):
    """This service begins, extends and ends the split transactions of one session."""

    async def run(self, statement: Statement, request: Request, sql: bytes, chosen: Route) -> bool:
        """Run a read that may be local, and respond; return False if the caller must run the statement."""


class Replay(Protocol):
    """This service restores the open transaction of one session on a new leader."""

    async def recover(self, pending: Statement, error: TransactionLost | OutcomeUnknown) -> None:
        """Restore the transaction that an error has ended, or raise that error."""


class Recovery(Protocol):
    """This service sees to it that a session's statement takes effect at most once if its leader is lost."""

    async def mark_commit(self, writer: BackendConnection, statement: Statement) -> None:
        """Make sure that the log will name the connection, if the statement is a COMMIT."""

    def second_run(
        self, writer: BackendConnection, statement: Statement
    ) -> AbstractAsyncContextManager[None] | None:
        """Return the context that keeps a retried query from writing, or None if the statement needs none."""

    def can_run_again(self, statement: Statement) -> bool:
        """Return whether a statement whose response was lost may simply be retried."""

    async def on_lost(
        self, writer: BackendConnection, statement: Statement, sql: bytes, error: Exception
    ) -> bool:
        """Respond for a leader whose connection broke; return False if the statement can run again."""

    async def has_committed_nothing(self, writer: BackendConnection) -> bool:
        """Return whether the log proves that the tagged DML of a lost connection has committed nothing."""

    async def give_up(self, statement: Statement, error: Exception) -> NoReturn:
        """Raise the error for a lost statement that is neither retried nor looked up in the log."""

    async def check_nothing_committed(
        self, writer: BackendConnection, statement: Statement, error: ServerError
    ) -> None:
        """Check that a statement committed nothing before a leader that is stepping down aborted it."""
