"""A planned leadership transfer moves the leadership to another member."""

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.replication.members.cluster import Cluster
from wolfscale.replication.members.notice import Soundness
from wolfscale.replication.members.ranking import best_successor

log = logs.logger("wolfscale.replication.lifecycle")

TRANSFER_SECONDS = 5.0
CATCH_UP_SECONDS = 3.0
"""A named successor has this long to apply what was committed while the primary was drained."""


class LeadershipTransfer:
    """The node tracks and executes a requested leadership transfer, such as a switchover.

    Attributes:
        planned: whether the primary is being drained, or has been drained, so that another member can lead;
            false again once the transfer has succeeded or failed.
    """

    def __init__(self, cluster: Cluster, changes: Changes) -> None:
        self.planned = False
        self._cluster = cluster
        self._changes = changes
        self._successor: str | None = None
        self._reason = ""
        self._unsound_successor, self._planned_in = "", 0

    @property
    def unsound_successor(self) -> str:
        """Return the id of the member that was named to lead the next term, if its data is not sound."""
        return self._unsound_successor if self._cluster.term <= self._planned_in + 1 else ""

    @property
    def is_named(self) -> bool:
        """Return whether this member was named to lead, although its data is not sound."""
        return any(peer.notice.heir == self._cluster.own.id for peer in self._cluster.peers())

    def plan(self, successor: str | None, reason: str) -> None:
        """Request that the primary be drained and the leadership transferred.

        Args:
            successor: the id of the member that should lead; None for the best-placed member.
            reason: why, for the history of leaders.
        """
        unsound = {peer.id for peer in self._cluster.peers() if peer.notice.soundness < Soundness.SOUND}
        self._unsound_successor, self._planned_in = (
            successor if successor and successor in unsound else "",
            self._cluster.term,
        )
        self._successor, self._reason = successor, reason
        self.planned = True
        self._changes.notify()

    async def wait_caught_up(self, sequence: int) -> None:
        """Wait briefly until a named successor has applied the log up to a GTID sequence number.

        If it were elected earlier, it would transfer leadership again to a member that happens to be ahead.
        """

        def is_behind() -> bool:
            successor = (
                best_successor(self._cluster.peers(), self._successor)
                if self._successor is not None
                else None
            )
            return successor is not None and successor.notice.applied_sequence < sequence

        with trio.move_on_after(CATCH_UP_SECONDS):
            await self._cluster.changes.wait_until(lambda: not (self._cluster.is_leader and is_behind()))

    def begin_now(self) -> None:
        """Ask Raft to transfer leadership before the server is a replica again; `run` still follows."""
        if (successor := best_successor(self._cluster.peers(), self._successor)) is not None:
            self._cluster.transfer_leadership(successor.id, self._reason)

    async def run(self) -> None:
        """Ask Raft to transfer leadership, and clear the plan whether or not the transfer succeeds."""
        cluster, term, wanted = self._cluster, self._cluster.term, self._successor
        successor = best_successor(cluster.peers(), wanted)
        # Do not wait for a named successor that disappeared during the drain: no client can write meanwhile.
        timeout = TRANSFER_SECONDS if successor is not None or wanted is None else 0.0
        if timeout:
            cluster.transfer_leadership(successor.id if successor else None, self._reason)
        with trio.move_on_after(timeout):
            await cluster.changes.wait_until(lambda: not cluster.is_leader)
            self.end()
            return
        if cluster.is_leader:
            self._unsound_successor = ""
            log.warning("the leadership transfer failed, so this member remains the leader", term=term)
        self.end()

    async def run_without_server(self) -> None:
        """Execute a planned transfer after the primary had to be killed; any able member may then lead."""
        peers = self._cluster.peers()
        if not self.planned or best_successor(peers) is None:
            self.end()  # this server may be the only one left, so it must become primary again after recovery
            return
        if best_successor(peers, self._successor) is None:
            self._successor = None
        await self.run()

    def end(self) -> None:
        """Clear the planned leadership transfer, which has succeeded or failed."""
        self.planned, self._successor = False, None
        self._changes.notify()
