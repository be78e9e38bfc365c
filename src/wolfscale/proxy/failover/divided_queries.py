"""These rules say which multi-statement queries are divided, so that they can be replayed.

Each statement then has its own step in the record, its own generated id, and its own remedy for a lost
response. Consecutive DML still goes to the leader in one piece (`session.batches`). Any other statement costs
a round trip, so a query stays whole if no replay could follow.
"""

import re
from collections.abc import Awaitable, Callable, Sequence

import trio

from wolfscale.mysql.constants import Capability
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.rules.statement import Kind, Statement, Trait
from wolfscale.proxy.state.transaction.record import MAX_BYTES, STEP_BYTES, is_replayable

_mentions_beginning = re.compile(rb"begin\b|transaction\b|autocommit\b").search
_STATEMENTS_A_TURN = 16
"""Other sessions run after this many statements have been classified."""


def may_divide(query: Statement, sql: bytes, context: SessionContext) -> bool:
    """Return whether `should_divide` must see a query's statements; if not, the query is sent whole."""
    if query.one_result or query.needs_marker or query.refusal is not None or len(sql) > MAX_BYTES:
        return False
    facts = context.facts
    return (
        context.limits.transaction_replay
        and bool(context.connections.credentials.response.capabilities & Capability.MULTI_STATEMENTS)
        and not (context.settings.character_set or context.journal.lives_on_leader)
        and not (facts.chosen_node or facts.transaction.is_read_only)
        and Trait.USES_FILE not in query.traits
        and (
            facts.transaction.records_next(autocommit=facts.autocommit)
            or Trait.ENDS_TRANSACTION in query.traits
            or _mentions_beginning(sql.lower()) is not None
        )
    )


async def should_divide(
    texts: Sequence[bytes], classify: Callable[[bytes], Awaitable[Statement]], context: SessionContext
) -> bool:
    """Return whether the statements of a query take part in a transaction, and could all be replayed."""
    if len(texts) < 2 or sum(map(len, texts)) + STEP_BYTES * len(texts) > MAX_BYTES:
        return False
    takes_part = context.facts.transaction.records_next(autocommit=context.facts.autocommit)
    for number, text in enumerate(texts, start=1):
        statement = await classify(text)
        if _is_boundary(statement):
            takes_part = True
        elif not is_replayable(statement):
            return False
        if not number % _STATEMENTS_A_TURN:
            await trio.lowlevel.checkpoint()
    return takes_part


def _is_boundary(statement: Statement) -> bool:
    """Return whether a statement may begin or end a transaction, and uses no table."""
    if statement.kind is Kind.TRANSACTION:
        return statement.begins or Trait.ENDS_TRANSACTION in statement.traits
    return statement.kind is Kind.SETTINGS and statement.may_commit
