"""A query whose response was lost with its leader is retried on the next leader, but must not write there.

The SQL does not show that a view calls a function which writes, and the old leader may have committed that
write.
"""

import contextlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.rules.statement import Statement, Trait
from wolfscale.proxy.state.facts import RoutingFacts

_QUERY = bytes((Command.QUERY,))


def may_write_twice(statement: Statement, facts: RoutingFacts) -> bool:
    """Return whether a retried statement must run under `reading_only`.

    A statement in a transaction need not, since the transaction was rolled back with the leader. A query that
    locks rows cannot, since a read-only transaction would refuse it.
    """
    return (
        statement.evaluates
        and not statement.assignments
        and facts.autocommit
        and not facts.transaction.state.on_leader
        and Trait.USES_TABLES in statement.traits
        and Trait.FOR_UPDATE not in statement.traits
    )


@asynccontextmanager
async def reading_only(writer: BackendConnection) -> AsyncIterator[None]:
    """Run the enclosed autocommit statement read-only, so that it fails with error 1792 if it writes."""
    await writer.run((_QUERY + b"SET TRANSACTION READ ONLY",))
    try:
        yield
    finally:
        if not writer.closed:
            # The client already has its response; a lost connection is detected at its next use.
            with contextlib.suppress(ConnectionLost, ServerError):
                await writer.run((_QUERY + b"COMMIT AND NO CHAIN NO RELEASE",))
