"""The driver runs the Raft core and executes each Ready in order, using a disk and links to the peers.

The driver works in *passes*: a pass takes the Readys, sends their messages and starts a disk write. A task
that changes the core's state triggers a pass at once, and the event loop runs one pass for all sockets that
were ready together. A pass also delivers ticks; an idle node lets them accumulate until the next heartbeat.
"""

import contextlib
import random
import secrets
from collections.abc import Callable, Sequence
from functools import partial
from math import inf
from time import monotonic

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.host.clock import boot_seconds
from wolfscale.host.net.reactor import EventLoop
from wolfscale.node.clock import Ticker
from wolfscale.node.errors import NodeStopped
from wolfscale.node.statistics import Elections, PendingCommits, RaftStatistics
from wolfscale.node.storage.disk_thread import DiskThread
from wolfscale.node.storage.handed_out import Batch
from wolfscale.node.storage.raft_storage import RaftStorage
from wolfscale.node.storage.ready_writer import ReadyWriter
from wolfscale.node.waiters import CommitWaiters, ReadWaiters
from wolfscale.raft.core import Raft
from wolfscale.raft.errors import RaftError
from wolfscale.raft.history import TOKEN_BYTES, History
from wolfscale.raft.history_guard import HistoryGuard
from wolfscale.raft.messages import Message
from wolfscale.raft.ready import Ready
from wolfscale.raft.types import Index, LogBase, Membership, NodeId, RaftConfig, Term

log = logs.logger("wolfscale.node.driver")

NEWS_SECONDS = 0.5
"""While commits keep coming, the tasks that only monitor the node are woken this often."""
HISTORY_SECONDS = 1.0
"""While commits keep coming, the log's history is stored this often."""


class Driver:
    """A driver owns a Raft core, feeds it messages and ticks, and executes the work that it returns.

    Args:
        config: the core's configuration.
        storage: the member's log and hard state.
        tick_interval: seconds between ticks.
        loop: the event loop that serves the peers and learns of finished writes.
        send: a function that queues a message for a peer without blocking.
        send_history: a function that queues the log's history for all peers, ahead of their messages.
        flush: a function that sends the queued messages, as far as the sockets have buffer space.
        on_role: a callback for changes of the role, term, leader or membership.
        changes: a notifier for those changes, and for commits within `NEWS_SECONDS`.

    Attributes:
        commits: a notifier that fires as soon as the commit index advances, for code that acts on each
            commit.
        receipts: a notifier that fires when the log has new entries, before any peer is told of that.
        confirmations: a notifier that fires after that one, when `raft.lease` has changed.
    """

    def __init__(
        self,
        *,
        config: RaftConfig,
        storage: RaftStorage,
        tick_interval: float,
        loop: EventLoop,
        send: Callable[[NodeId, Message], None],
        send_history: Callable[[], None],
        flush: Callable[[], None],
        on_role: Callable[[], None],
        changes: Changes,
    ) -> None:
        self._config = config
        self.storage = storage
        self.raft, self.guard = self._new_raft()
        """Other code may read the Raft core and its guard, but must change them through the driver."""
        self.changes = changes
        self.commits, self.receipts, self.confirmations = Changes(), Changes(), Changes()
        self._has_received = False
        self._confirmed = 0, -inf
        self.commit_index = storage.base.index
        """All entries up to this index are committed, and durable on this node."""
        self.failure: WolfScaleError | OSError | None = None
        self.transfer_reason = ""
        """The latest leadership transfer was started for this reason, if one was given."""
        self.statistics = RaftStatistics()
        self._elections = Elections(self.statistics)
        self._pending = PendingCommits(self.statistics.commit_seconds)
        self._tick_interval = tick_interval
        self._election_timeout = tick_interval * config.election_ticks
        self._ticker = Ticker(tick_interval, inf)
        self._transfer_started_at = float("-inf")
        self._loop = loop
        loop.after = self._pass
        self._disk = DiskThread(loop)
        self.writer = ReadyWriter(
            storage=storage,
            disk=self._disk,
            timeout_ticks=config.election_ticks,
            on_written=self._on_written,
            on_full=self._give_up_leadership,
            on_failure=self.fail,
        )
        """The writer holds the Readys that are waiting for the disk."""
        self._send = send
        self._send_history = send_history
        self._flush = flush
        self._on_role = on_role
        self._passing = False
        self._proposed_bytes = 0
        self._commits = CommitWaiters(storage.term)
        self._reads = ReadWaiters()
        self._role = (self.raft.is_leader, self.raft.term)
        self._scope = trio.CancelScope()
        self._running = self._stopped = False
        self._ticked_index = self._notified_index = Index(0)
        self._notified_own: tuple[Term, bool, Index] | None = None
        self._notify_at = float("-inf")

    # Inputs

    def step(self, sender: NodeId, messages: Sequence[Message]) -> None:
        """Pass a peer's messages to the Raft core."""
        self._tick()
        for message in messages:
            self._tell(self.guard.step, sender, message)
        self._mark()

    def compare(self, peer: NodeId, history: History) -> None:
        """Compare a peer's history with that of this node's log."""
        was_known = peer in self.guard.conflicts
        self.guard.compare(peer, history)
        if not was_known and (conflict := self.guard.conflicts.get(peer)):
            log.error(
                "a peer is ignored, because its log has a different history from this node's",
                peer=peer,
                reason=conflict,
            )
        self._mark()

    def link_up(self, peer: NodeId) -> None:
        """Report to the Raft core that a peer is reachable again."""
        self._tick()
        self._tell(self.raft.link_up, peer)
        self._mark()

    def link_lost(self, peer: NodeId) -> None:
        """Report to the Raft core that a peer's process is gone."""
        self._tick()
        self.guard.forget(peer)
        self._tell(self.raft.link_lost, peer)
        self._mark()

    def _tell(self, function: Callable[..., None], *arguments: object) -> None:
        """Call into the Raft core, and stop the node if the call raises."""
        if self._stopped:
            return
        try:
            function(*arguments)
        except (WolfScaleError, OSError) as error:
            self.fail(error)
        except Exception as error:
            log.error("the Raft core failed with an internal error: report this as a bug", error=error)
            self.fail(InvariantError(f"the Raft core failed: {error!r}"))

    def propose(self, datas: Sequence[bytes], *, term: int | None = None) -> Index:
        """Propose entries and return the last index without waiting; see `Raft.propose`.

        Raises:
            NodeStopped: this node is stopping.
        """
        self.check_running()
        index = self.raft.propose(datas, term=None if term is None else Term(term))
        size = sum(map(len, datas))
        self._proposed_bytes += size
        self.statistics.proposals += len(datas)
        self.statistics.proposed_bytes += size
        self._pending.add(index, len(datas))
        self._mark()
        return index

    def change_membership(self, membership: Membership) -> Index:
        """Propose a membership and return its index without waiting; see `Raft.change_membership`.

        Raises:
            NodeStopped: this node is stopping.
        """
        self.check_running()
        index = self.raft.change_membership(membership)
        self._mark()
        return index

    def transfer_leadership(self, to: NodeId | None, reason: str) -> None:
        """Start a leadership transfer for a reason in words; see `Raft.transfer_leadership`."""
        self.check_running()
        self._tick()
        self.raft.transfer_leadership(to)
        self.transfer_reason = reason
        self._mark()

    async def wait_committed(self, index: int, term: int) -> None:
        """Wait until the entry with this index and term is committed, and durable on this node.

        This is a trio checkpoint and may be cancelled. The wait outlasts this node's leadership, and ends
        when the entry's outcome is known.

        Raises:
            ProposalDropped: another entry was committed in its place.
            ProposalUncertain: the entry has been compacted, so its outcome is unknown.
            NodeStopped: this node stopped first, so the outcome is unknown.
        """
        self.check_running()
        await self._commits.add(Index(index), Term(term), self.commit_index).wait()

    async def read_index(self) -> Index:
        """Return the index that a linearizable read must see, once a majority confirms this leader.

        Raises:
            NotLeader: this node is not, or no longer, the leader.
            NodeStopped: this node is stopping.
        """
        self.check_running()
        outcome = self._reads.request()
        self._mark()
        return await outcome.wait()

    def confirm_reads(self, *, wants_lease: bool) -> int:
        """Ask the leader what is committed, without waiting; see `Raft.confirm_reads`."""
        number = self.raft.confirm_reads(wants_lease=wants_lease)
        self._mark()
        return number

    def announce_commits(self, limit: int | None) -> None:
        """Limit the commit index that the followers are told; see `Raft.announce_commits`."""
        self.raft.announce_commits(None if limit is None else Index(limit))
        self._mark()

    def _new_raft(self) -> tuple[Raft, HistoryGuard]:
        raft = Raft(
            config=self._config,
            log=self.storage,
            hard_state=self.storage.hard_state,
            random=random.Random(),
            memberships=self.storage.memberships(),
            new_token=partial(secrets.token_bytes, TOKEN_BYTES),
            clock=boot_seconds,
        )
        return raft, HistoryGuard(raft, self.storage, self.storage.history_file.stored)

    async def install(self, base: LogBase) -> None:
        """Durably replace the whole log with an empty log after `base`; call this before `run`."""
        self.storage.handed_out((), base)
        await trio.to_thread.run_sync(self.storage.persist, [Batch(base=base)])
        self.raft, self.guard = self._new_raft()

    async def truncate_prefix(self, index: Index) -> None:
        """Drop committed entries up to `index` at most, after any write in progress has finished."""
        await self.storage.history_file.write(self.guard.history)
        base = await self._disk.run(partial(self.storage.base_after, index))
        self.storage.move_base(base)
        self.raft.compact(base.index)
        await self._disk.run(partial(self.storage.truncate_prefix, base))

    @property
    def unpersisted_bytes(self) -> int:
        """Return the size in bytes of the entries that are waiting for the disk."""
        return self.writer.queued_bytes + self._proposed_bytes

    # Lifecycle

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run the Raft core until it is cancelled or fails.

        A write in progress is awaited even after cancellation.

        Raises:
            NodeStopped: the disk failed or an invariant was violated; `__cause__` is the original error.
        """
        self._hurry_lone_voter()
        self._disk.start()
        self._ticker = Ticker(self._tick_interval, monotonic(), long_stall=self._election_timeout / 2)
        self._running = True
        try:
            with self._scope:
                self._pass()
                task_status.started()
                await self._keep_history()
        finally:
            self._stopped = True
            await self._disk.stop()
            stopped = NodeStopped(self._reason())
            self._commits.fail(stopped)
            self._reads.stop(stopped)
            self.commits.notify()
            self.changes.notify()
            with trio.CancelScope(shield=True):
                await self.storage.history_file.write(self.guard.history)
        if self.failure is not None:
            raise stopped from self.failure

    async def _keep_history(self) -> None:
        while True:
            history = self.guard.history
            await self.storage.history_file.write(history)
            await trio.sleep(HISTORY_SECONDS)
            if history == self.guard.history:
                await self.commits.wait()

    def fail(self, error: WolfScaleError | OSError) -> None:
        """Stop the node because of an unrecoverable error."""
        if self.failure is None:
            log.error("the node is stopping because of a fatal error", reason=str(error))
            self.failure = error
        self._stopped = True
        self._scope.cancel()

    @property
    def running(self) -> bool:
        """Return whether the node still accepts requests."""
        return not self._stopped

    @property
    def dropped_ticks(self) -> int:
        """Return the number of ticks that were dropped because the process stalled."""
        return self._ticker.dropped

    def check_running(self) -> None:
        """Raise an error if the node no longer accepts requests.

        Raises:
            NodeStopped: the node has stopped, or is about to stop.
        """
        if self._stopped:
            raise NodeStopped(self._reason())

    def _reason(self) -> str:
        return f"the node stopped: {self.failure}" if self.failure else "the node was stopped"

    def _hurry_lone_voter(self) -> None:
        """Skip the first election timeout if this node is the only voter."""
        voters = self.raft.membership.voters()
        if len(voters) == 1 and voters[0].id == self.raft.id:
            for _ in range(2 * self._config.election_ticks):
                if self.raft.term > self.storage.hard_state.term:
                    break
                self.raft.tick()

    def _tick(self) -> None:
        """Deliver the ticks that are due; this precedes an input, so that the input does not seem older."""
        now = monotonic()
        if now < self._ticker.next_at:
            return
        due = self._ticker.take(now)
        for _ in range(due):
            self._tell(self.raft.tick)
        self.writer.tick(due)
        self._notify_commits()

    def _notify_commits(self) -> None:
        """Wake the tasks that monitor commits; under load, only every `NEWS_SECONDS`.

        The commit of one of Raft's own entries (a term's first entry or a membership) is not throttled.
        """
        raft, commit_index = self.raft, self.commit_index
        moved, self._ticked_index = commit_index > self._ticked_index, commit_index
        if commit_index == self._notified_index:
            return
        own = raft.term, raft.term_start_committed, min(raft.membership_index, commit_index)
        if not moved or own != self._notified_own or trio.current_time() >= self._notify_at:
            self._notified_index, self._notified_own = commit_index, own
            self._notify_at = trio.current_time() + NEWS_SECONDS
            self.changes.notify()

    def _mark(self) -> None:
        """Run a pass now, unless the event loop will run one after serving its ready sockets."""
        if not self._loop.serving:
            self._pass()

    def _pass(self) -> None:
        if self._passing or self._stopped or not self._running:
            self._loop.due_at = inf
            return
        self._passing = True
        try:
            disk = self._disk
            if not disk.tells:
                disk.collect()
            self._tick()
            self._advance()
            if disk.tells != (self.writer.behind or self.raft.awaits_disk):
                disk.tells = not disk.tells
                if disk.tells and disk.collect():
                    self._advance()
            is_idle = self.raft.last_index == self._notified_index and not self.writer.busy
            self._loop.due_at = self._ticker.put_off(self.raft.quiet_ticks if is_idle else 0)
            if (held_until := self.raft.held_until) != inf:
                self._loop.due_at = min(self._loop.due_at, monotonic() + held_until - boot_seconds())
        finally:
            self._passing = False

    def _advance(self) -> None:
        """Send all messages, and only then start the write, since commits wait for the followers' disks."""
        while True:
            self._tell(self._take_all)
            if self._stopped:
                return
            self._share_history()
            self._flush()
            if self.writer.write():
                continue
            # A follower blocks briefly: it has nothing else to do, and its leader awaits the write.
            if self.raft.is_leader or not (self._disk.wait() or self.raft.report_receipt()):
                return

    def _share_history(self) -> None:
        if self.guard.has_news:
            self.guard.has_news = False
            self._send_history()

    def _take_all(self) -> None:
        self._reads.ask(self.raft.read_index)
        ready = self.raft.ready()
        while ready is not None:
            # Another Ready can exist only if the core has had an input meanwhile.
            ready = self.raft.ready() if self._take(ready) else None
        self._proposed_bytes = 0
        if self._has_received:
            self._has_received = False
            self.receipts.notify()
        if (confirmed := (self.raft.lease.confirmed, self.raft.lease.until)) != self._confirmed:
            self._confirmed = confirmed
            self.confirmations.notify()
        commit_index = min(self.raft.commit_index, self.raft.persisted_index)
        if commit_index > self.commit_index:
            self.commit_index = commit_index
            self.guard.committed(commit_index)
            self._commits.advance(commit_index)
            self._pending.committed(commit_index)
            self.commits.notify()

    def _take(self, ready: Ready) -> bool:
        """Execute a Ready; return whether doing so may have given the core a new input."""
        if ready.entries or ready.base is not None:
            self.storage.handed_out(ready.entries, ready.base)
            self._has_received = True
            self.guard.handed_out(ready)
            self._share_history()
        for peer, message in ready.messages:
            self._send(peer, message)
        if ready.reads:
            self._reads.confirm(ready.reads)
        if ready.role_changed:
            role = (self.raft.is_leader, self.raft.term)
            if role != self._role:
                self._role = role
                self._reads.leadership_ended(self.raft.leader)
                self._pending.clear()
            self._elections.look(self.raft)
            self._on_role()
            self.changes.notify()
        if ready.needs_persist or self.writer.busy:
            self.writer.put(ready)
            return ready.role_changed
        self.raft.persisted(ready.number)
        self._send_after(ready)
        return True

    def _on_written(self, readys: Sequence[Ready]) -> None:
        """Report durable Readys to the core, and send the messages that waited for them."""
        self._tell(self.raft.persisted, readys[-1].number)
        for ready in readys:
            self._send_after(ready)

    def _give_up_leadership(self) -> None:
        """Transfer leadership, since a leader that cannot write delays every commit that it acknowledges.

        Attempts are two election timeouts apart. During a transfer, the core refuses proposals.
        """
        now = trio.current_time()
        if self.raft.is_leader and now - self._transfer_started_at > 2 * self._election_timeout:
            self._transfer_started_at = now
            with contextlib.suppress(RaftError):
                self.raft.transfer_leadership(None)
                self.transfer_reason = "it could not write its log"
            self._mark()

    def _send_after(self, ready: Ready) -> None:
        for peer, message in ready.messages_after_persist:
            self._send(peer, message)
