"""Members' lifecycles around the real Raft core, in simulated time, with the promise of a quick failover.

What decides is the product's: `next_step`, `Succession`, the ranking, `Backlog` and `ApplierState`. Only
the time that MariaDB takes for a recovery, a clone, a statement or a promotion is made up, by the seed.

    python -m tests.replication.lifecycle.simulated_lifecycle SEED
"""

import random
import sys
from collections import Counter
from dataclasses import dataclass

from tests.replication.lifecycle.simulated_applier import BrokenRule, SimulatedApplier
from tests.support.raft.simulator import Cluster
from wolfscale.raft import NodeId, RaftError, Suffrage
from wolfscale.replication.log.heavy_groups import HeavyGroup
from wolfscale.replication.mariadb.replica.applier_state import ApplierState
from wolfscale.replication.members.backlog import Backlog
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import LockNotice, MemberNotice
from wolfscale.replication.members.steps import DatabaseState, Situation, Step, next_step
from wolfscale.replication.members.succession import Outlook, Succession

TICK_SECONDS = 0.1
PROMISED_SECONDS = 2.0
FRESH_SECONDS = 5.0
PROMOTION_SECONDS = 0.2
OBSTACLE_SECONDS = 0.5
"""A new leader takes so long to end a backup that is in its way."""
SMALL_SECONDS = 0.001


class BrokenPromise(AssertionError):
    pass


@dataclass(frozen=True)
class Group:
    """A committed transaction: how long it takes to apply, and what the log says of that."""

    seconds: float
    logged_seconds: int


class Member:
    """One node and its MariaDB; `boot` begins a life, of which only the data survives."""

    def __init__(self, world: World, id: NodeId, *, has_database: bool) -> None:
        self.world, self.id, self.has_database = world, id, has_database
        self.priority = world.random.choice((1, 1, 2))
        self.applied = 0
        self.needs_clone = False
        self.slowness = 1.0
        self.boot()

    def boot(self) -> None:
        self.state = DatabaseState.STOPPED if self.has_database else DatabaseState.NONE
        self.primary_term: int | None = None
        self.step_ends = self.worked = self.backup_ends = self.hangs_until = 0.0
        self.committed = self.seen_index = 0
        self.heard: dict[NodeId, tuple[float, MemberNotice]] = {}
        self.notice = MemberNotice(state=self.state)
        self.standing: object = None
        self.due_at = 0.0
        self.succession = self.world.succession()
        self.step = Step.WAIT
        self.applier = SimulatedApplier(self.world.applier_random, self.world.applier(), self.world.seen)
        self.backlog = Backlog()

    @property
    def raft(self):
        return self.world.cluster.raft(self.id)

    @property
    def writable(self) -> bool:
        return (
            self.state is DatabaseState.PRIMARY
            and self.raft.is_leader
            and self.primary_term == self.raft.term
        )

    @property
    def is_current(self) -> bool:
        has_all = self.applied >= len(self.world.groups)
        return self.state is DatabaseState.REPLICA and has_all and self.hangs_until <= self.world.now

    def tick(self) -> None:
        self._read_log()
        if self.has_database:
            self._take_step()
        standing = self.raft.term, self.raft.is_leader, self.state
        if standing != self.standing or self.world.now >= self.due_at:
            self.standing = standing
            self._look()

    def _read_log(self) -> None:
        if self.raft.commit_index > self.seen_index:
            log = self.world.cluster.members[self.id].disk.shown
            for entry in log.entries(self.seen_index + 1, self.raft.commit_index, 1 << 40):
                if entry.kind == 2:
                    self.committed += 1
                    if self.committed > len(self.world.groups):
                        self.world.groups.append(Group(*map(float, entry.data.split())))
            self.seen_index = self.raft.commit_index

    def _take_step(self) -> None:
        raft, now, chance = self.raft, self.world.now, self.world.random
        step = next_step(
            Situation(
                state=self.state,
                is_leader=raft.is_leader,
                term=raft.term,
                term_start_committed=raft.term_start_committed,
                primary_term=self.primary_term,
            )
        )
        if step is not self.step:
            self.step = step
            self.applier.end_role()
            if step is Step.PROMOTE:
                self.applier.state.start()
        has_run = self.applier.tick(is_primary=self.state is DatabaseState.PRIMARY)
        if step is Step.FENCE:
            self.kill_server()
        elif step is Step.RECOVER:
            self.state, self.step_ends = DatabaseState.RECOVERING, now + chance.choice((0.5, 3, 12, 60))
        elif step is Step.CLONE:
            if any(peer.notice.state.name in ("REPLICA", "PRIMARY") for peer in self._peers()):
                self.state, self.step_ends = DatabaseState.CLONING, now + chance.choice((2, 30, 90))
        elif self.state is DatabaseState.REPLICA:
            self._apply(promotes=step is Step.PROMOTE, has_run=has_run)
        elif self.state is DatabaseState.PRIMARY:
            self.applied = self.committed
        elif now >= self.step_ends and self.applier.state.is_reached:
            self._end_step()

    def _apply(self, *, promotes: bool, has_run: bool) -> None:
        now = self.world.now
        if promotes:
            self.backup_ends = min(self.backup_ends, now + OBSTACLE_SECONDS)
        if now < self.hangs_until:
            return
        if has_run and now >= self.backup_ends:
            self.worked += TICK_SECONDS / self.slowness
        while self.applied < self.committed and self.worked >= self.world.groups[self.applied].seconds:
            self.worked -= self.world.groups[self.applied].seconds
            self.applied += 1
        if self.applied >= self.committed:
            self.worked = 0.0
            if promotes and self._look(is_ready=True):
                self.state, self.primary_term = DatabaseState.PROMOTING, self.raft.term
                self.step_ends = max(now, self.backup_ends) + PROMOTION_SECONDS
                self.applier.detach()

    def _end_step(self) -> None:
        if self.state is DatabaseState.RECOVERING:
            self.state = DatabaseState.CLONE_NEEDED if self.needs_clone else DatabaseState.REPLICA
            if not self.needs_clone:
                self.applier.attach()
        elif self.state is DatabaseState.CLONING:
            self.state, self.needs_clone, self.applied = DatabaseState.STOPPED, False, self.committed
        elif self.state is DatabaseState.PROMOTING:
            if self.applied != len(self.world.groups):
                raise BrokenPromise(f"{self.id} takes writes and lacks committed ones")
            self.state = DatabaseState.PRIMARY

    def kill_server(self) -> None:
        if self.has_database:
            self.state, self.primary_term, self.worked = DatabaseState.STOPPED, None, 0.0
            self.backup_ends = self.hangs_until = 0.0
            self.applier.on_kill()

    def _peers(self) -> list[Peer]:
        return [
            self.world.peer(id, notice)
            for id, (at, notice) in self.heard.items()
            if self.world.now - at < FRESH_SECONDS
        ]

    def _look(self, *, is_ready: bool = False) -> bool:
        """Do what `LeaderChoice` does, and return whether the server may be promoted."""
        world, raft = self.world, self.raft
        self._publish()
        if not self.has_database:
            self.due_at = world.now + 1
            return False
        outlook = Outlook(
            now=world.now,
            own=world.peer(self.id, self.notice),
            peers=self._peers(),
            term=raft.term,
            is_leader=raft.is_leader,
            term_start_committed=raft.term_start_committed,
            is_transferring=raft.is_transferring,
            is_ready=is_ready,
            is_bound=self.primary_term is not None,
        )
        choice = self.succession.choose(outlook)
        raft.campaign_late(choice.campaigns_late)
        if choice.successor is not None:
            world.transfers += 1
            world.cluster.transfer(self.id, choice.successor.id)
        self.due_at = world.now + (0.95 if outlook.takes_writes else 0.0)
        return choice.may_promote

    def _publish(self) -> None:
        world, now, raft = self.world, self.world.now, self.raft
        applied = self.applied if self.state is DatabaseState.REPLICA else None
        told = [peer.notice.committed_sequence for peer in self._peers()]
        self.backlog.note_committed(now, max([self.committed, *told]))
        self.backlog.note_applied(now, applied, locked=now < self.backup_ends)
        for sequence, group in enumerate(world.groups[self.applied : self.committed], self.applied + 1):
            if group.logged_seconds:
                self.backlog.heavy[sequence] = HeavyGroup(sequence=sequence, seconds=group.logged_seconds)
        missing = self.backlog.committed_sequence - self.applied
        self.notice = MemberNotice(
            state=self.state,
            writable=self.writable,
            term=self.primary_term or 0,
            applied_sequence=self.applied,
            committed_sequence=self.committed,
            catch_up_seconds=self.backlog.estimate(now, applied, missing).seconds
            if applied is not None and missing > 0
            else 0,
            priority=self.priority,
            lock=LockNotice() if now < self.backup_ends and missing > 0 else None,
            leader=raft.leader or "",
        )
        world.notices += [(self.id, other, self.notice) for other in world.members if other != self.id]


class World:
    """A cluster under writes, in which a seed lets things go wrong."""

    def __init__(
        self, seed: int, succession: type[Succession] = Succession, applier: type[ApplierState] = ApplierState
    ) -> None:
        self.seed, self.succession, self.random = seed, succession, random.Random(seed)
        self.applier, self.applier_random, self.seen = applier, random.Random(seed), Counter()
        voters, witnesses = self.random.choice(((3, 0), (3, 0), (5, 0), (2, 1), (4, 1)))
        self.cluster = Cluster(seed, voters=voters, witnesses=witnesses, max_append_bytes=1 << 16, sync=True)
        self.now = self.promised_since = 0.0
        self.groups: list[Group] = []
        self.notices: list[tuple[NodeId, NodeId, MemberNotice]] = []
        self.transfers = self.promises_kept = 0
        self.back_at: dict[NodeId, float] = {}
        self._votes = {
            member.id: member.suffrage is Suffrage.VOTER
            for member in self.cluster.raft(self.cluster.running[0]).membership.members
        }
        self.members = {id: Member(self, id, has_database=votes) for id, votes in self._votes.items()}

    def peer(self, id: NodeId, notice: MemberNotice) -> Peer:
        return Peer(id=id, name=id, address="", votes=self._votes[id], notice=notice)

    @property
    def running(self) -> list[Member]:
        return [self.members[id] for id in self.cluster.running]

    def run(self, seconds: float) -> World:
        while self.now < seconds:
            self.now = round(self.now + TICK_SECONDS, 1)
            if self.random.random() < 0.02:
                self._hurt()
            self._mend()
            self._write()
            self.cluster.run(1)
            # A notice takes a tick, which is slower than any real one.
            notices, self.notices = self.notices, []
            for sender, receiver, notice in notices:
                if (sender, receiver) not in self.cluster.blocked and sender in self.cluster.running:
                    self.members[receiver].heard[sender] = self.now, notice
            for member in self.running:
                try:
                    member.tick()
                except BrokenRule as error:
                    error.add_note(f"seed {self.seed}: {member.id} at {self.now}, {member.applier.server}")
                    raise
            self._check()
        return self

    def _write(self) -> None:
        for member in self.running:
            if member.writable and self.random.random() < 0.2:
                seconds = self.random.choice((8, 40)) if self.random.random() < 0.02 else SMALL_SECONDS
                # DDL has its execution time in the log, a large UPDATE has not.
                logged = self.random.choice((0, int(seconds)))
                try:
                    member.raft.propose([b"%f %d" % (seconds, logged)])
                except RaftError as error:
                    raise BrokenPromise(f"{member.id} is primary, and hands over: {error}") from error

    def _hurt(self) -> None:
        chance, cluster = self.random, self.cluster
        if not cluster.running:
            return
        id = chance.choice(cluster.leaders * 3 + cluster.running)
        member = self.members[id]
        kind = chance.choice(("kill", "power", "isolate", "server", "clone", "backup", "slow", "hang"))
        if kind in ("kill", "power", "isolate"):
            if len(self.back_at) > len(self.members) // 2:
                return
            self.back_at[id] = self.now + chance.choice((1, 6, 20))
            {"kill": cluster.kill, "power": cluster.crash, "isolate": cluster.isolate}[kind](id)
            if kind == "kill":
                for other in self.members.values():
                    other.heard.pop(id, None)
        elif kind == "server":
            member.kill_server()
        elif kind == "clone":
            if sum(other.has_database and not other.needs_clone for other in self.members.values()) > 1:
                member.needs_clone = member.has_database
                member.kill_server()
        elif kind == "slow":
            member.slowness = chance.choice((0.5, 1, 4))
        elif member.state is not DatabaseState.REPLICA:
            return
        elif kind == "backup":
            member.backup_ends = self.now + 30
        else:
            member.hangs_until = self.now + 10
        # The promise is about one failover; a second fault in the middle of it begins another.
        self.promised_since = self.now

    def _mend(self) -> None:
        for id in [id for id, at in self.back_at.items() if at <= self.now]:
            del self.back_at[id]
            self.cluster.heal()
            for other in self.back_at:
                if other in self.cluster.running:
                    self.cluster.isolate(other)
            if id not in self.cluster.running:
                self.cluster.start(id)
                self.members[id].boot()

    def _check(self) -> None:
        """Once a connected majority has elected, and one of them is current, writes resume in time."""
        connected = [member for member in self.running if member.id not in self.back_at]
        terms = [member.raft.term for member in connected]
        has_elected = any(member.raft.is_leader and member.raft.term == max(terms) for member in connected)
        if any(member.writable for member in connected):
            self.promises_kept += self.now - self.promised_since > 1.5 * TICK_SECONDS
            self.promised_since = self.now
        elif not (
            2 * len(connected) > len(self.members)
            and has_elected
            and any(member.is_current or member.state is DatabaseState.PROMOTING for member in connected)
        ):
            self.promised_since = self.now
        elif self.now - self.promised_since > PROMISED_SECONDS:
            raise BrokenPromise(f"seed {self.seed}: no writes from {self.promised_since} to {self.now}{self}")

    def __str__(self) -> str:
        states = [
            f"{m.id}: {m.state.value}, applied {m.applied} of {len(self.groups)}, ready in "
            f"{m.notice.catch_up_seconds}, hangs until {m.hangs_until}, backup until {m.backup_ends}"
            for m in self.running
        ]
        return "\n".join([self.cluster.describe(), *states, f"away until: {self.back_at}"])


if __name__ == "__main__":
    print(World(int(sys.argv[1])).run(300))
