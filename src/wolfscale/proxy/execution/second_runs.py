"""A query whose answer was lost with its leader runs again on the next one, and must not write this time.

Nobody sees in its text that a view calls a function which writes, and the old leader may have committed that.
"""

import contextlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.state.facts import RoutingFacts

_QUERY = bytes((Command.QUERY,))


def may_write_twice(statement: Statement, facts: RoutingFacts, sql: bytes) -> bool:
    """Whether a statement that can run again is to do so under `reading_only`.

    Not in a transaction, which has died with the leader. Nor where the query locks rows, which a transaction
    that only reads may not.
    """
    return (
        statement.evaluates
        and not statement.assignments
        and facts.autocommit
        and not facts.in_transaction
        and b"update" not in sql.lower()
    )


@asynccontextmanager
async def reading_only(writer: BackendConnection) -> AsyncIterator[None]:
    """What is done inside is one statement without a transaction, and fails with 1792 if it would write."""
    await writer.run((_QUERY + b"SET TRANSACTION READ ONLY",))
    writer.runs_again = True
    try:
        yield
    finally:
        writer.runs_again = False
        if not writer.closed:
            # The client has its answer by now; a connection that is lost is found out by its next use.
            with contextlib.suppress(ConnectionLost, ServerError):
                await writer.run((_QUERY + b"COMMIT AND NO CHAIN NO RELEASE",))
