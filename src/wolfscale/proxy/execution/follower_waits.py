"""A session that the leader's flow control names waits here, between its transactions.

The leader bounds each wait, which also ends once that leader takes no writes.
"""

from collections.abc import Callable
from contextlib import suppress

import trio

from wolfscale.proxy.cluster.consistency import SessionConsistency
from wolfscale.proxy.consequences import is_response_delayed
from wolfscale.proxy.delays import (
    FOR_FOLLOWERS,
    FOR_SWITCHOVER,
    alter_wait,
    holds_no_lock,
    waits_for_followers,
)
from wolfscale.proxy.errors import ConnectionKilled, QueryInterrupted
from wolfscale.proxy.execution.connections import Connections, Phase
from wolfscale.proxy.execution.keepalive import Keepalive
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.state.facts import RoutingFacts

AFTER_COMMIT = "Committed, waiting for followers to catch up"
POLL_SECONDS = 0.25
"""A waiting session looks this often whether its proxy is stopping."""


class FollowerWaits:
    """This class delays one session's statements and responses while the followers are behind."""

    def __init__(
        self,
        connections: Connections,
        facts: RoutingFacts,
        consistency: SessionConsistency,
        keepalive: Keepalive,
    ) -> None:
        self._connections = connections
        self._backends = connections.backends
        self._facts = facts
        self._consistency = consistency
        self._keepalive = keepalive

    async def before_statement(self, statement: Statement) -> None:
        """Wait until a statement may be sent.

        Raises:
            QueryInterrupted, ConnectionKilled: a KILL has ended the wait.
        """
        facts, consistency, backends = self._facts, self._consistency, self._backends
        await self._wait(
            FOR_FOLLOWERS,
            lambda: waits_for_followers(statement, facts, consistency, backends.views.current),
        )

    async def before_alter(self) -> None:
        """Wait until an ALTER of a replicated table may be sent. It raises as `before_statement` does."""
        facts, backends = self._facts, self._backends
        while True:
            await self._wait(
                FOR_FOLLOWERS, lambda: alter_wait(facts, backends.views.current) == FOR_FOLLOWERS
            )
            if alter_wait(facts, backends.views.current) != FOR_SWITCHOVER:
                return
            await self._connections.wait_for_switchover()

    async def before_response(self, gtid: str) -> None:
        """Wait until the client may learn of its commit; after a KILL it gets that response too."""
        if holds_no_lock(self._facts):
            with suppress(QueryInterrupted, ConnectionKilled):
                await self._wait(
                    AFTER_COMMIT, lambda: is_response_delayed(gtid, self._backends.views.current)
                )

    async def _wait(self, state: str, is_due: Callable[[], bool]) -> None:
        async def wait() -> None:
            with self._connections.waits.interruptible(state):
                while is_due() and self._connections.phase in (Phase.OPEN, Phase.OUTDATED, Phase.FINISHING):
                    with trio.move_on_after(POLL_SECONDS):
                        await self._backends.views.changes.wait()

        if is_due():
            await self._keepalive.while_away(wait())
