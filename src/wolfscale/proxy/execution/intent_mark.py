"""The leader's intent mark around a statement that is no plain change of rows: there before it is sent."""

import contextlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.error_numbers import Errno
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.errors import ControlLost, ProxyError
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal

GONE_SECONDS = 5.0
"""For the news that a leader which did not write the mark is gone; if it is not, its disk may be full."""


class LeaderReplaced(WolfScaleError):
    """The mark was not written, nothing was sent, and this leader will not run the statement any more."""


class IntentMark:
    """Has the node keep a mark while one of the session's statements is under way on the leader."""

    def __init__(
        self,
        connections: Connections,
        backends: Backends,
        journal: SettingsJournal,
        facts: RoutingFacts,
        limits: SessionLimits,
    ) -> None:
        self._connections = connections
        self._backends = backends
        self._journal = journal
        self._facts = facts
        self._limits = limits

    @asynccontextmanager
    async def around(self, writer: BackendConnection, request: Request) -> AsyncIterator[None]:
        """What is done inside sends the request on this connection and sees its end.

        Raises:
            LeaderReplaced: nothing was sent; the next leader may run it, unless a transaction is lost.
            ProxyError: the mark is not known to be there; nothing was sent.
        """
        number, waits = writer.connection_id, self._connections.waits
        waits.check()
        await self._begin(number, writer.term)
        finished = True
        try:
            # Killed meanwhile: it is not sent, and takes the mark back.
            await trio.lowlevel.checkpoint_if_cancelled()
            waits.check()
            finished = False
            yield
            finished = True
        finally:
            # A node that is gone needs no telling: its workers' marks stay.
            with (
                trio.CancelScope(shield=True),
                trio.move_on_after(self._limits.open_seconds),
                contextlib.suppress(ControlLost),
            ):
                ended = finished or request.cut_short
                await self._backends.node.intent_end(number, term=writer.term, finished=ended)

    async def _begin(self, number: int, term: int) -> None:
        try:
            # A KILL has to wait: half written, the mark could not be taken back.
            with self._connections.waits.named("Writing the intent mark"), trio.CancelScope(shield=True):
                await self._backends.node.intent_begin(number, term=term)
        except ControlLost as error:
            pinned = self._facts.is_pinned_by_transaction
            if not (pinned or self._journal.lost_with_leader()):
                # If it is there after all, it goes with the connection that it is about.
                await self._connections.drop_writer()
            if await self._is_gone(term):
                if pinned:
                    # The transaction has had its time to end: the connection's next use says that it is lost.
                    self._connections.mark_broken()
                raise LeaderReplaced(str(error)) from error
            raise ProxyError(
                Errno.OPTION_PREVENTS_STATEMENT,
                "HY000",
                f"The cluster is not ready for this statement, which was not executed ({error}): try again",
            ) from error

    async def _is_gone(self, term: int) -> bool:
        """Whether the leader of a term takes no writes any more; that may be known a moment later."""
        views = self._backends.views

        def is_gone() -> bool:
            return views.current.term > term or not views.current.writable

        with self._connections.waits.interruptible("Waiting for a leader"), trio.move_on_after(GONE_SECONDS):
            await views.changes.wait_until(is_gone)
        return is_gone()
