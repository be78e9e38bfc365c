"""These tasks run while the server is the primary of one term, from promotion to demotion."""

from collections.abc import Awaitable, Callable, Iterable, Set
from functools import partial

import trio

from wolfscale.common.orders.throttled_sessions import ThrottledSessions
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.two_phase_alter import Phase
from wolfscale.replication.capture.capture import Capture
from wolfscale.replication.capture.flow_control import FlowControl
from wolfscale.replication.capture.groups import CapturedGroup
from wolfscale.replication.errors import Diverged
from wolfscale.replication.lifecycle.announced_commits import AnnouncedCommits
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.event_keeper import EventKeeper
from wolfscale.replication.lifecycle.first_database import create_missing
from wolfscale.replication.lifecycle.group_commits import GroupCommits
from wolfscale.replication.lifecycle.promotion import become_primary, drain
from wolfscale.replication.lifecycle.sequence_marks import SequenceMarks
from wolfscale.replication.log.group_reader import short_group
from wolfscale.replication.log.heavy_groups import heavy_groups
from wolfscale.replication.mariadb.binlog_files import BinlogPosition
from wolfscale.replication.mariadb.client_sessions import OpenTransaction
from wolfscale.replication.mariadb.directory_sync import SchemaSync
from wolfscale.replication.mariadb.primary_position import EngineCommits
from wolfscale.replication.mariadb.watchdog import Progress
from wolfscale.replication.members.cluster import Peer, all_accept_compressed
from wolfscale.replication.members.notice import MemberFacts
from wolfscale.replication.members.ranking import ranked
from wolfscale.replication.recovery.boot import end_primary_term
from wolfscale.replication.recovery.checkpointer import Checkpointer, primary_position
from wolfscale.replication.recovery.decision import Position
from wolfscale.replication.recovery.node_record import CheckpointedPosition

BURST_SECONDS = 0.25
"""A burst of non-transactional groups is checkpointed at most this often; groups in between share a round."""
PACE_SECONDS = 0.1


def best_follower(peers: Iterable[Peer]) -> MemberFacts | None:
    """Return the notice of the replica that has applied the most among those that could be elected."""
    notices = [peer.notice for peer in ranked(peers)]
    return max(notices, key=lambda notice: (notice.applied_sequence, notice.settled_index), default=None)


class PrimaryRole:
    """The primary role covers one term in which the server is primary, from promotion to demotion.

    Attributes:
        term: the term in which the server is primary.
        checkpointer: makes the acknowledged groups durable.
        events: runs the scheduled events.
    """

    def __init__(
        self,
        context: DatabaseContext,
        term: int,
        announce: Callable[[ThrottledSessions], None],
        publish: Callable[[], None] = lambda: None,
    ) -> None:
        commits = EngineCommits(context.database, context.cluster.log)
        self._announced = AnnouncedCommits(context.cluster, context.database, commits)
        reader = primary_position(commits, self._acknowledged)
        self.checkpointer = Checkpointer(context.database, context.records, context.ddl_marker, reader)
        self._context = context
        self._sequence_marks = SequenceMarks(context.database, context.marked_sessions)
        self.events = EventKeeper(context, publish)
        self._group_commits = GroupCommits(context.database, context.is_full)
        self._announce = announce
        self.term = term
        self._capture: Capture | None = None
        self._flow_control: FlowControl | None = None
        self._progress: Progress | None = None
        self._newest_start: Gtid | None = None
        """This START ALTER has changed nothing, so it need not be checkpointed at once."""
        self._checkpointed_sequence = 0
        self._checkpointed_at = float("-inf")

    async def promote(self, nursery: trio.Nursery) -> None:
        """Promote the caught-up replica to primary, and start the primary's tasks in the nursery.

        Raises:
            ServerError, ConnectionLost: the server refused a step, or is gone.
        """
        context = self._context
        self._sequence_marks.inherit(context.cluster.log)

        def start_capture(start: Gtid | None) -> Capture:
            self._flow_control = FlowControl(
                lambda: context.tuning().max_lag_seconds,
                lambda: best_follower(context.cluster.peers()),
                now=trio.current_time(),
                sequence=start.sequence if start else 0,
                announce=self._announce,
            )
            self._capture = Capture(
                connect=context.database.connect,
                log=context.cluster.log,
                term=self.term,
                start=start,
                before_non_transactional=context.non_transactional_captured.notify,
                on_non_transactional=self._on_non_transactional,
                after_non_transactional=self._after_non_transactional,
                statistics=context.statistics.capture,
                flow_control=self._flow_control,
                sync=SchemaSync(context.database.data_directory).sync,
                sequences=self._sequence_marks,
                may_compress=lambda: all_accept_compressed(context.cluster),
                text_bytes=context.tuning().statement_text_bytes,
            )
            nursery.start_soon(self._capture.run)
            nursery.start_soon(self._pace, self._flow_control, self._capture)
            return self._capture

        former_index = context.cluster.log.commit_index
        capture = await become_primary(
            context.database,
            context.records,
            context.cluster.log,
            term=self.term,
            node=context.cluster.name,
            start_capture=start_capture,
        )
        nursery.start_soon(self._announced.run, capture)
        nursery.start_soon(self.checkpointer.run)
        self._progress = Progress(
            context.database,
            capture,
            term=self.term,
            node=context.cluster.name,
            seconds=context.probe_seconds,
            held_up=context.held_up,
        )
        nursery.start_soon(self._progress.run)
        context.side_tasks.start(
            nursery,
            "end of abandoned DDL markers",
            context.marked_sessions.sweep,
            raises=(WolfScaleError, OSError),
        )
        context.side_tasks.start(nursery, "announcement of long ALTERs", context.open_alters.run)
        context.side_tasks.start(nursery, "gathering of commits", partial(self._group_commits.run, capture))
        await context.emptied_tables.empty_everywhere()
        await self._sequence_marks.catch_up()
        nursery.start_soon(self._sequence_marks.run)
        await self.events.take_over(capture, former_index)
        nursery.start_soon(self.events.run)

    async def _pace(self, flow_control: FlowControl, capture: Capture) -> None:
        """Release the waiting sessions when the followers catch up, even if nobody else commits."""
        self._announce(
            flow_control.throttler.throttled
        )  # an earlier term may have ended during a pause of DDL
        try:
            while True:
                if not flow_control.poll(trio.current_time()):
                    await capture.changes.wait()
                await trio.sleep(PACE_SECONDS)
        finally:
            flow_control.throttler.observe(trio.current_time(), None)

    async def create_missing(self) -> None:
        """Create the application's database and first account that the configuration names.

        Raises:
            ConnectionLost: the server is gone.
            OSError: the disk failed.
        """
        context = self._context
        await create_missing(context.database, context.marked_sessions, context.application)

    def end_flow_control(self) -> None:
        """Turn flow control off, so that throttled commits do not delay a switchover."""
        assert self._flow_control is not None
        self._flow_control.end()

    async def drain(
        self, count_uploads: Callable[[], Awaitable[int]], overdue: Set[OpenTransaction]
    ) -> Position:
        """Stop writes, let running work finish, and return the primary's final position.

        Args:
            count_uploads: returns the number of long commands that proxies are forwarding to the primary.
            overdue: the transactions that the drain no longer waits for.

        Raises:
            ServerError, ConnectionLost: the server refused a step, or is gone.
        """
        assert self._capture is not None
        database, log = self._context.database, self._context.cluster.log

        self.events.close()

        async def count_unrepeatable() -> int:
            return self._context.marked_sessions.count + await count_uploads()

        gtid = (
            await drain(database, self._capture, count_unrepeatable, self._finish_own_writes, overdue)
            or await database.position()
        )
        index = log.find_sequence(gtid.sequence) if gtid else None
        return Position(gtid=gtid, index=index or 0)

    async def _finish_own_writes(self) -> None:
        assert self._progress is not None
        await self._group_commits.finish()
        await self._progress.finish()
        await self._sequence_marks.finish()
        await self.events.finish()

    async def end(self, position: Position) -> None:
        """Remove the primary's state from the drained server; the capture's task must have ended.

        Raises:
            Diverged: an account that read_only does not stop wrote after the drain; the server must be killed
                and recovered.
            ServerError, ConnectionLost: the server refused a step, or is gone.
            OSError: the disk failed.
        """
        database = self._context.database
        await self._check_unchanged(position)
        await database.sessions.kill_all()
        self._context.cluster.announce_commits(None)
        await self._check_unchanged(position)
        await database.disable_semi_sync()
        await end_primary_term(database, self._context.records, position)

    async def _check_unchanged(self, position: Position) -> None:
        written = await self._context.database.binlog_position()
        if written is not None and written != position.gtid:
            raise Diverged(written, f"it was written after the primary had been drained at {position.gtid}")

    def _acknowledged(self) -> CheckpointedPosition | None:
        group = self._capture.acknowledged_group if self._capture else None
        if group is None:
            return None
        end = BinlogPosition(file=group.file, offset=group.end_position)
        return CheckpointedPosition(gtid=str(group.gtid), index=group.index, binlog=end)

    def _on_non_transactional(self, group: CapturedGroup) -> None:
        self._announced.note_non_transactional(group)
        logged = short_group(self._context.cluster.log, group.gtid.sequence) if group.is_ddl else None
        if logged is not None and logged.alter is not None:
            self._context.open_alters.note(logged.alter)
            if logged.alter.phase is Phase.START:
                self._newest_start = group.gtid
                return
        assert self._flow_control is not None
        cluster, throttler = self._context.cluster, self._flow_control.throttler
        if group.is_ddl:
            for heavy in heavy_groups(cluster.log, group.index, group.index)[0]:
                throttler.add_ddl(heavy.sequence, heavy.seconds)
        delays_repair = group.is_ddl and any(peer.notice.repair_applies_ddl for peer in cluster.peers())
        throttler.add_non_transactional(trio.current_time(), group.index, delays_repair=delays_repair)
        if group.statement is not None:
            self.events.note_statement(group.index)

    async def _after_non_transactional(self, gtid: Gtid) -> None:
        """Checkpoint a non-transactional group.

        Checkpointing takes as long as the statement itself and keeps the disk busy, so a burst of DDL, as
        from a schema file, shares one round.
        """
        if gtid.sequence <= self._checkpointed_sequence or gtid == self._newest_start:
            return
        await trio.sleep_until(self._checkpointed_at + BURST_SECONDS)
        assert self._capture is not None
        newest = self._capture.acknowledged or gtid
        await self.checkpointer.checkpoint_now(newest.sequence)
        self._checkpointed_sequence, self._checkpointed_at = newest.sequence, trio.current_time()
