"""Replayed transactions get a head start on a new leader, during which other writes wait.

A new leader's AUTO_INCREMENT counters stand after the committed rows. So its first inserts would take the
very ids that open transactions have shown to their clients. A replay that loses this race only fails.
"""

from wolfscale.common.tasks.changes import Changes
from wolfscale.proxy.rules.statement import RUNS_PROGRAMS, Statement, Trait
from wolfscale.proxy.state.facts import RoutingFacts


class HeadStart:
    """A head start delays the writes and locking reads of one worker's sessions.

    Attributes:
        lasts: whether the head start is in progress.
        has_seen_ids: whether a transaction of this worker has ever been shown an insert id.
    """

    def __init__(self) -> None:
        self.lasts = False
        self.has_seen_ids = False
        self._ended = Changes()

    def begin(self) -> None:
        """Begin to delay statements."""
        self.lasts = True

    def end(self) -> None:
        """Let the delayed statements run."""
        self.lasts = False
        self._ended.notify()

    def delays(self, statement: Statement, facts: RoutingFacts) -> bool:
        """Return whether a statement must wait; that of an application without transactions need not."""
        return (
            self.lasts
            and statement.kind in RUNS_PROGRAMS
            and (Trait.USES_TABLES in statement.traits or (statement.may_write and not statement.assignments))
            and (self.has_seen_ids or facts.transaction.state.on_leader or not facts.autocommit)
        )

    async def wait(self) -> None:
        """Wait until the head start has ended."""
        await self._ended.wait_until(lambda: not self.lasts)
