"""Runs the Raft core: carries out each Ready's duties in their order, over a disk and a set of links.

Whoever changes the core's state has a pass made at once, and the event loop makes one for all that was ready
together: Readys are taken, messages sent, a write begun. Ticks are given there too; an idle node lets them
gather until the next heartbeat.
"""

import contextlib
import random
from collections.abc import Callable, Sequence
from functools import partial
from math import inf
from time import monotonic

import trio

from wolfscale import logs
from wolfscale.changes import Changes
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.net.reactor import EventLoop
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
from wolfscale.raft.messages import Message
from wolfscale.raft.ready import Ready
from wolfscale.raft.types import Index, LogBase, Membership, NodeId, RaftConfig, Term

log = logs.logger("wolfscale.node.driver")

NEWS_SECONDS = 0.5
"""How often tasks that only look after the node are woken while commits keep coming."""


class Driver:
    """Owns a Raft core and everything that happens around it inside one process.

    Args:
        config: what the core is told.
        storage: its disk.
        tick_interval: seconds between ticks.
        loop: its thread serves the peers, and hears of what was written.
        send: queues a message for a peer; never blocks.
        flush: sends what was queued, as far as there is room.
        on_role: called when role, term, leader or membership have changed.
        changes: notified then, and within `NEWS_SECONDS` after the commit index has moved.

    Attributes:
        commits: notified as soon as the commit index has moved; for those who have to act on each commit.
    """

    def __init__(
        self,
        *,
        config: RaftConfig,
        storage: RaftStorage,
        tick_interval: float,
        loop: EventLoop,
        send: Callable[[NodeId, Message], None],
        flush: Callable[[], None],
        on_role: Callable[[], None],
        changes: Changes,
    ) -> None:
        self._config = config
        self.storage = storage
        self.raft = self._new_raft()
        """The core; read it as you like, change it through this class."""
        self.changes = changes
        self.commits = Changes()
        self.commit_index = storage.base.index
        """Committed, and durable here."""
        self.failure: WolfScaleError | OSError | None = None
        self.statistics = RaftStatistics()
        self._elections = Elections(self.statistics)
        self._pending = PendingCommits(self.statistics.commit_seconds)
        self._tick_interval = tick_interval
        self._patience = tick_interval * config.election_ticks
        self._ticker = Ticker(tick_interval, inf)
        self._handed_on_at = float("-inf")
        self._loop = loop
        loop.after = self._pass
        self._disk = DiskThread(loop)
        self.writer = ReadyWriter(
            storage=storage,
            disk=self._disk,
            patience_ticks=config.election_ticks,
            on_written=self._on_written,
            on_full=self._hand_leadership_on,
            on_failure=self.fail,
        )
        """What is waiting for the disk."""
        self._send = send
        self._flush = flush
        self._on_role = on_role
        self._passing = False
        self._proposed_bytes = 0
        self._commits = CommitWaiters(storage.term)
        self._reads = ReadWaiters()
        self._role = (self.raft.is_leader, self.raft.term)
        self._scope = trio.CancelScope()
        self._running = self._stopped = False
        self._ticked_index = self._told_index = Index(0)
        self._told_own: tuple[Term, bool, Index] | None = None
        self._tell_at = float("-inf")

    # Inputs

    def step(self, sender: NodeId, messages: Sequence[Message]) -> None:
        """Take a peer's messages."""
        self._tick()
        for message in messages:
            self._tell(self.raft.step, sender, message)
        self._mark()

    def link_up(self, peer: NodeId) -> None:
        """A peer can be reached again."""
        self._tick()
        self._tell(self.raft.link_up, peer)
        self._mark()

    def link_lost(self, peer: NodeId) -> None:
        """A peer's process is gone."""
        self._tick()
        self._tell(self.raft.link_lost, peer)
        self._mark()

    def _tell(self, tell: Callable[..., None], *arguments: object) -> None:
        """Tell the core something; what it cannot stand stops the node."""
        if self._stopped:
            return
        try:
            tell(*arguments)
        except (WolfScaleError, OSError) as error:
            self.fail(error)
        except Exception as error:
            log.error("the core broke", error=error)
            self.fail(InvariantError(f"the core broke: {error!r}"))

    def propose(self, datas: Sequence[bytes], *, term: int | None = None) -> Index:
        """Append entries; see `Raft.propose`. Returns at once.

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
        """Append a membership; see `Raft.change_membership`.

        Raises:
            NodeStopped: this node is stopping.
        """
        self.check_running()
        index = self.raft.change_membership(membership)
        self._mark()
        return index

    def transfer_leadership(self, to: NodeId | None) -> None:
        """Begin to hand leadership on; see `Raft.transfer_leadership`."""
        self.check_running()
        self._tick()
        self.raft.transfer_leadership(to)
        self._mark()

    async def wait_committed(self, index: int, term: int) -> None:
        """Wait until the entry is committed and durable here.

        A checkpoint; may be cancelled. Does not end with this node's leadership, but when it is known what
        became of the entry.

        Raises:
            ProposalDropped: another entry was committed in its place.
            ProposalUncertain: this log no longer tells.
            NodeStopped: this node stopped first: the outcome is unknown.
        """
        self.check_running()
        await self._commits.add(Index(index), Term(term), self.commit_index).wait()

    async def read_index(self) -> Index:
        """The index that a linearizable read must see, confirmed by a majority; on the leader only.

        Raises:
            NotLeader: this node does not lead, or no longer.
            NodeStopped: this node is stopping.
        """
        self.check_running()
        outcome = self._reads.request()
        self._mark()
        return await outcome.wait()

    def _new_raft(self) -> Raft:
        return Raft(
            config=self._config,
            log=self.storage,
            hard_state=self.storage.hard_state,
            random=random.Random(),
            memberships=self.storage.memberships(),
        )

    async def install(self, base: LogBase) -> None:
        """Begin a log after a base, durably, before `run`; whatever the log held is dropped."""
        self.storage.handed_out((), base)
        await trio.to_thread.run_sync(self.storage.persist, [Batch(base=base)])
        self.raft = self._new_raft()

    async def truncate_prefix(self, index: Index) -> None:
        """Drop entries up to `index` at most; they must be committed. Waits for a write that is under way."""
        base = await self._disk.run(partial(self.storage.base_after, index))
        self.storage.move_base(base)
        self.raft.compact(base.index)
        await self._disk.run(partial(self.storage.truncate_prefix, base))

    @property
    def unpersisted_bytes(self) -> int:
        """Bytes of entries that are waiting for the disk."""
        return self.writer.queued_bytes + self._proposed_bytes

    # Life

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run the core until cancelled, or until it cannot go on.

        A write that is under way is waited for, even when cancelled.

        Raises:
            NodeStopped: the disk failed or an invariant broke; its cause is the error.
        """
        self._hurry_lone_voter()
        self._disk.start()
        self._ticker = Ticker(self._tick_interval, monotonic(), long_stall=self._patience / 2)
        self._running = True
        try:
            with self._scope:
                self._pass()
                task_status.started()
                await trio.sleep_forever()
        finally:
            self._stopped = True
            await self._disk.stop()
            stopped = NodeStopped(self._reason())
            self._commits.fail(stopped)
            self._reads.stop(stopped)
            self.commits.notify()
            self.changes.notify()
        if self.failure is not None:
            raise stopped from self.failure

    def fail(self, error: WolfScaleError | OSError) -> None:
        """Stop because of an error that nothing can be done about."""
        if self.failure is None:
            log.error("the node stops", reason=str(error))
            self.failure = error
        self._stopped = True
        self._scope.cancel()

    @property
    def running(self) -> bool:
        """Whether anything can be asked of this node still."""
        return not self._stopped

    @property
    def dropped_ticks(self) -> int:
        """Ticks that a stall of the process swallowed."""
        return self._ticker.dropped

    def check_running(self) -> None:
        """Raise when nothing can be asked of this node any more.

        Raises:
            NodeStopped: it has stopped, or is about to.
        """
        if self._stopped:
            raise NodeStopped(self._reason())

    def _reason(self) -> str:
        return f"the node stopped: {self.failure}" if self.failure else "the node was stopped"

    def _hurry_lone_voter(self) -> None:
        """A cluster of one has nobody to wait for: let the first election timeout pass at once."""
        voters = self.raft.membership.voters()
        if len(voters) == 1 and voters[0].id == self.raft.id:
            for _ in range(2 * self._config.election_ticks):
                if self.raft.term > self.storage.hard_state.term:
                    break
                self.raft.tick()

    def _tick(self) -> None:
        """Give those that are due: before an input, which is not to look older than it is."""
        now = monotonic()
        if now < self._ticker.next_at:
            return
        due = self._ticker.take(now)
        for _ in range(due):
            self._tell(self.raft.tick)
        self.writer.tick(due)
        self._tell_of_commits()

    def _tell_of_commits(self) -> None:
        """Wake the tasks that watch the node: seldom under load, unless Raft's own entries are committed."""
        raft, commit_index = self.raft, self.commit_index
        moved, self._ticked_index = commit_index > self._ticked_index, commit_index
        if commit_index == self._told_index:
            return
        own = raft.term, raft.term_start_committed, min(raft.membership_index, commit_index)
        if not moved or own != self._told_own or trio.current_time() >= self._tell_at:
            self._told_index, self._told_own = commit_index, own
            self._tell_at = trio.current_time() + NEWS_SECONDS
            self.changes.notify()

    def _mark(self) -> None:
        """The core has something to say: now, or when all that is ready has been served."""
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
            is_idle = self.raft.last_index == self._told_index and not self.writer.busy
            self._loop.due_at = self._ticker.put_off(self.raft.quiet_ticks if is_idle else 0)
        finally:
            self._passing = False

    def _advance(self) -> None:
        """Have everything sent that there is to say, and then written: followers' disks are waited for."""
        while True:
            self._tell(self._take_all)
            if self._stopped:
                return
            self._flush()
            # A follower has nothing to do until its write has ended, and a leader waits for that.
            if not self.writer.write() and (self.raft.is_leader or not self._disk.wait()):
                return

    def _take_all(self) -> None:
        self._reads.ask(self.raft.read_index)
        ready = self.raft.ready()
        while ready is not None:
            # There is more only if the core has heard something meanwhile.
            ready = self.raft.ready() if self._take(ready) else None
        self._proposed_bytes = 0
        commit_index = min(self.raft.commit_index, self.raft.persisted_index)
        if commit_index > self.commit_index:
            self.commit_index = commit_index
            self._commits.advance(commit_index)
            self._pending.committed(commit_index)
            self.commits.notify()

    def _take(self, ready: Ready) -> bool:
        """Do what a Ready asks for; whether somebody may have told the core something about it at once."""
        if ready.entries or ready.base is not None:
            self.storage.handed_out(ready.entries, ready.base)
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
        """What these Readys promise may be said."""
        self._tell(self.raft.persisted, readys[-1].number)
        for ready in readys:
            self._send_after(ready)

    def _hand_leadership_on(self) -> None:
        """A leader that cannot write holds up every commit that this node acknowledges.

        An attempt gets two election timeouts; while it lasts the core takes no proposals.
        """
        now = trio.current_time()
        if self.raft.is_leader and now - self._handed_on_at > 2 * self._patience:
            self._handed_on_at = now
            with contextlib.suppress(RaftError):
                self.raft.transfer_leadership(None)
            self._mark()

    def _send_after(self, ready: Ready) -> None:
        for peer, message in ready.messages_after_persist:
            self._send(peer, message)
