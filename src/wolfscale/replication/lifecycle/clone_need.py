"""This member's data is of no use, or in doubt: why, the copy of a peer's, and what to do without one."""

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
"""How long a leader without a donor waits for voters that it has not heard from."""
START_AGAIN_SECONDS = 20.0
"""How long a server that does not start is left alone while nobody can give a copy; then it is tried again,
since it may be no fault of the data."""
SHOW_SECONDS = 0.5


class Cloning:
    """One member's need of a clone.

    Attributes:
        needed: why; None: the data is good.
        progress: of the copy that is under way.
    """

    def __init__(self, context: DatabaseContext) -> None:
        self._context = context
        self.needed: CloneNeeded | None = None
        self.progress: CloneProgress | None = None
        self._needed_since = 0.0

    def need(self, needed: CloneNeeded) -> None:
        """Only a clone helps."""
        self.needed = needed
        self._needed_since = trio.current_time()
        if needed.reason is CloneReason.NO_DATA:
            log.info("this MariaDB's data must be cloned", reason=str(needed))
        else:
            # What was there is lost, or of no use: worth a look at what happened to it.
            log.warning("this MariaDB's data must be cloned", reason=str(needed))

    def end(self) -> None:
        """The data is good again."""
        self.needed = None

    @property
    def may_start_again(self) -> bool:
        """Whether it is time to try a server again that did not start."""
        unusable = self.needed is not None and self.needed.reason is CloneReason.UNUSABLE
        return unusable and trio.current_time() > self._needed_since + START_AGAIN_SECONDS

    @property
    def worth(self) -> Worth:
        """What the data is worth when nobody has better."""
        return Worth.of(self.needed, self._context.records.current)

    async def copy(self, giver: Peer) -> None:
        """Replace the data by a peer's.

        Raises:
            WolfScaleError: the copy failed; the data is still of no use.
            OSError: likewise.
        """
        context, state = self._context, CloneState()
        log.info("cloning", donor=giver.name, reason=str(self.needed))
        started = trio.current_time()
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._show_progress, giver.name, state)
                # A copy leaves an imported file out until InnoDB has made a checkpoint.
                imported = TABLESPACE_MISSING in str(self.needed)
                stream = await context.cluster.open_clone(giver, checkpoint=imported)
                await receive_clone(context.database, context.records, stream, state)
                # An old version does not say, and has what its leader has.
                told = giver.notice.lineage
                lineage = newest_lineage(context.cluster.peers()) if told is None else told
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
        """What to do while nobody can give a clone."""
        cluster = self._context.cluster
        # Before its own first entry is committed a leader does not know all that may be half done.
        if self.needed is None or not cluster.is_leader or not cluster.term_start_committed:
            return LastResort.WAIT
        return judge(
            self.worth,
            cluster.peers(),
            cluster.votes_elsewhere,
            patient=trio.current_time() < self._needed_since + TIMEOUT_SECONDS,
        )
