"""A member whose data is unusable or in doubt records the reason, and clones a peer if it can."""

import trio

from wolfscale import logs
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.last_resort import LastResort, Worth, judge
from wolfscale.replication.lifecycle.replica_health import TABLESPACE_MISSING
from wolfscale.replication.members.candidates import newest_lineage
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import CloneProgress
from wolfscale.replication.recovery.clone import CloneState, receive_clone
from wolfscale.replication.recovery.decision import CloneNeeded, CloneReason

log = logs.logger("wolfscale.replication.cloning")

TIMEOUT_SECONDS = 10.0
"""A leader without a donor waits this long for voters that have not reported their status."""
START_AGAIN_SECONDS = 20.0
"""Without a donor, a server that did not start is retried after this time; its data may not be at fault."""
SHOW_SECONDS = 0.5


class Cloning:
    """The member tracks here whether it needs a clone, and runs the clone.

    Attributes:
        needed: the reason why a clone is needed; None while the data is good.
        progress: the progress of the running clone.
    """

    def __init__(self, context: DatabaseContext) -> None:
        self._context = context
        self.needed: CloneNeeded | None = None
        self.progress: CloneProgress | None = None
        self._needed_since = 0.0

    def need(self, needed: CloneNeeded) -> None:
        """Record and log that the data must be replaced by a clone."""
        self.needed = needed
        self._needed_since = trio.current_time()
        if needed.reason is CloneReason.NO_DATA:
            log.info("this MariaDB's data must be cloned", reason=str(needed))
        else:
            # Existing data is lost or unusable, so an operator should find out what happened to it.
            log.warning("this MariaDB's data must be cloned", reason=str(needed))

    def end(self) -> None:
        """Record that the data is good again and needs no clone."""
        self.needed = None

    @property
    def may_start_again(self) -> bool:
        """Return whether it is time to retry a server that did not start."""
        unusable = self.needed is not None and self.needed.reason is CloneReason.UNUSABLE
        return unusable and trio.current_time() > self._needed_since + START_AGAIN_SECONDS

    @property
    def worth(self) -> Worth:
        """Return how usable this member's data is as a last resort."""
        return Worth.of(self.needed, self._context.records.current)

    async def copy(self, giver: Peer) -> None:
        """Replace this member's data with a clone from a peer.

        Raises:
            WolfScaleError: the clone failed; the data is still unusable.
            OSError: the clone failed on an I/O error; the data is still unusable.
        """
        context, state = self._context, CloneState()
        log.info("cloning", donor=giver.name, reason=str(self.needed))
        started = trio.current_time()
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._show_progress, giver.name, state)
                # A clone omits an imported tablespace until InnoDB has made a checkpoint.
                imported = TABLESPACE_MISSING in str(self.needed)
                stream = await context.cluster.open_clone(giver, checkpoint=imported)
                await receive_clone(context.database, context.records, stream, state)
                # An old version does not report its lineage, which is then that of its leader.
                reported = giver.notice.lineage
                lineage = newest_lineage(context.cluster.peers()) if reported is None else reported
                await context.records.update(lineage=lineage)
                nursery.cancel_scope.cancel()
        finally:
            self.progress = None
        seconds = round(trio.current_time() - started, 3)
        context.statistics.clones += 1
        context.statistics.clone_bytes += state.received_bytes
        context.statistics.clone_seconds += seconds
        log.info("cloned", donor=giver.name, bytes=state.received_bytes, seconds=seconds)

    async def _show_progress(self, donor: str, state: CloneState) -> None:
        while True:
            self.progress = CloneProgress(
                donor=donor, phase=state.phase.value, received_bytes=state.received_bytes
            )
            await trio.sleep(SHOW_SECONDS)

    def last_resort(self) -> LastResort:
        """Decide what this member does while no peer can be its donor."""
        cluster = self._context.cluster
        # Until its first entry is committed, a leader does not know every group that may be half applied.
        if self.needed is None or not cluster.is_leader or not cluster.term_start_committed:
            return LastResort.WAIT
        return judge(
            self.worth,
            cluster.peers(),
            cluster.votes_elsewhere,
            patient=trio.current_time() < self._needed_since + TIMEOUT_SECONDS,
        )
