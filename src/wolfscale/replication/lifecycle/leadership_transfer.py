"""Hands the leadership to another member, as planned."""

import trio

from wolfscale import logs
from wolfscale.changes import Changes
from wolfscale.replication.members.cluster import Cluster
from wolfscale.replication.members.ranking import successor

log = logs.logger("wolfscale.replication.lifecycle")

TRANSFER_SECONDS = 5.0
CATCH_UP_SECONDS = 3.0
"""A named successor has this long to apply what was committed while the primary was drained."""


class LeadershipTransfer:
    """A change of leadership that somebody asked for.

    Attributes:
        planned: a primary is being drained, or was, for another member to lead; false again when that
            has failed, too.
    """

    def __init__(self, cluster: Cluster, changes: Changes) -> None:
        self.planned = False
        self._cluster = cluster
        self._changes = changes
        self._heir: str | None = None

    def plan(self, heir: str | None) -> None:
        """Have the primary drained and the leadership given away.

        Args:
            heir: the id of the member that is to lead; None: the one that is placed best.
        """
        self._heir = heir
        self.planned = True
        self._changes.notify()

    async def wait_caught_up(self, sequence: int) -> None:
        """Wait briefly until a named successor has applied the log up to a GTID sequence.

        Elected earlier, it would pass the leadership on to a member that happens to be further.
        """

        def is_behind() -> bool:
            heir = successor(self._cluster.peers(), self._heir) if self._heir is not None else None
            return heir is not None and heir.notice.applied_sequence < sequence

        with trio.move_on_after(CATCH_UP_SECONDS):
            await self._cluster.changes.wait_until(lambda: not (self._cluster.is_leader and is_behind()))

    async def run(self) -> None:
        """Ask for a change of leadership, and end the plan whether somebody takes it or not."""
        cluster, term, wanted = self._cluster, self._cluster.term, self._heir
        heir = successor(cluster.peers(), wanted)
        # A wanted heir that went away during the drain is not waited for: nobody can write meanwhile.
        patience = TRANSFER_SECONDS if heir is not None or wanted is None else 0.0
        if patience:
            cluster.transfer_leadership(heir.id if heir else None)
        with trio.move_on_after(patience):
            await cluster.changes.wait_until(lambda: not cluster.is_leader)
            self.end()
            return
        log.warning("nobody took the leadership over", term=term)
        self.end()

    async def run_without_server(self) -> None:
        """Carry out the plan of a leader whose server had to be killed: anybody who can may lead then."""
        peers = self._cluster.peers()
        if not self.planned or successor(peers) is None:
            self.end()  # recovered, it may be all that the cluster has: it must become primary again
            return
        if successor(peers, self._heir) is None:
            self._heir = None
        await self.run()

    def end(self) -> None:
        """Forget the plan: it is executed, or has failed."""
        self.planned, self._heir = False, None
        self._changes.notify()
