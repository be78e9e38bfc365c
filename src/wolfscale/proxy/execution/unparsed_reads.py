"""A query for which the parser has no time runs on the leader if that changes nothing, and otherwise waits.

The parser only decides whether a query may leave the leader. Refusals and effects on the session follow from
the tokens, which are always examined.
"""

import trio

from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import (
    ConnectionKilled,
    DivergingProgram,
    NoLeader,
    ProxyError,
    ProxyStopping,
    QueryInterrupted,
)
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.rules.statement import Kind, Statement

LEADER_SECONDS = 2.0
"""An unparsed read that gets no connection to the leader in this time waits for the parser instead."""


async def parsed(context: SessionContext, statement: Statement) -> Statement:
    """Return a statement's final classification, after waiting for the parser if necessary.

    Raises:
        QueryInterrupted, ConnectionKilled: a KILL has ended the wait.
    """
    if statement.pending is None:
        return statement
    user = context.connections.credentials.response.user
    context.statistics.parser_waits += not statement.pending.is_ready(user)
    with context.connections.waits.interruptible("Waiting for the parser"):
        return await statement.pending.parse(user)


async def runnable(context: SessionContext, statement: Statement) -> Statement:
    """Return what `parsed` does, but leave a read unparsed that would wait and that the leader can run."""
    if (
        statement.pending is not None
        and statement.kind is Kind.READ
        and not statement.pending.is_ready(context.connections.credentials.response.user)
        and not (context.facts.chosen_node or context.facts.transaction.is_read_only)
        and _has_leader(context.views.current)
        # The tokens show that the query itself writes nothing, but a view might.
        and await context.name_checks.admit(statement)
    ):
        return statement
    return await parsed(context, statement)


async def try_leader(runner: Runner, read: Statement, request: Request, sql: bytes) -> Statement | None:
    """Run an unparsed read outside a transaction on the leader, unless that is lost or turns it away.

    Returns:
        None if the client has its response, or else the parsed read, which a replica may be able to run.
    """
    context = runner.context
    try:
        await context.freshness.before_leader(read)
        await runner.run_on_leader(read, request, sql, _OneAttempt(context.views))
    except QueryInterrupted, ConnectionKilled, ProxyStopping, DivergingProgram:
        raise
    except ProxyError, ServerError:
        return await parsed(context, read)
    return None


def _has_leader(view: View) -> bool:
    return view.writable and not (view.ending or view.cut_off)


class _OneAttempt:
    """This `LeaderWait` allows one attempt to connect to a leader, and waits for none."""

    def __init__(self, views: Views) -> None:
        self.until = trio.current_time() + LEADER_SECONDS
        self._views = views
        self._is_used = False

    async def until_writable(self) -> None:
        await trio.lowlevel.checkpoint()
        if self._is_used or not _has_leader(self._views.current):
            raise NoLeader(LEADER_SECONDS, "")
        self._is_used = True
