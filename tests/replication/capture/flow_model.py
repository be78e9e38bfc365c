"""A leader with writers, and followers that apply at their own speeds, on a clock that tests turn."""

import heapq
import math
import random
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from wolfscale.replication.capture.flow_control import FlowControl
from wolfscale.replication.lifecycle.leader_choice import URGENT_SECONDS
from wolfscale.replication.log.fragments import MAX_SLICE_BYTES
from wolfscale.replication.log.heavy_groups import HeavyGroup
from wolfscale.replication.members.backlog import Backlog
from wolfscale.replication.members.notice import LockNotice, MemberNotice

LIMIT_SECONDS = 5.0
STEP_SECONDS = 0.02
FIRST_SEQUENCE = 1000


@dataclass(frozen=True, slots=True, kw_only=True)
class Transaction:
    """Its size, and how long it takes a writer and a follower of speed 1.

    `waits` is the field of `ThrottledSessions` that its writer obeys, or empty if it cannot wait.
    """

    size: int
    write_seconds: float
    apply_seconds: float
    transactional: bool = True
    waits: str = ""
    table: str = "t"


@dataclass(slots=True, kw_only=True)
class Replica:
    """It applies one group after the other, and tells once a second where it was `delay` seconds before."""

    speed: float = 1.0
    delay: float = 0.25
    blocked: bool = False
    """It applies nothing; `tells_lock` is whether its notice says so."""
    tells_lock: bool = True
    backlog: Backlog = field(default_factory=Backlog)
    done_seconds: float = 0.0
    positions: deque[tuple[float, int]] = field(default_factory=deque)
    notice: MemberNotice = field(default_factory=lambda: MemberNotice(applied_sequence=FIRST_SEQUENCE))
    next_notice: float = 0.0


class Model:
    """Each writer waits for its commit, and all that wait together are released together, as in MariaDB."""

    def __init__(self, seed: int, replicas: Sequence[Replica], limit_seconds: float = LIMIT_SECONDS) -> None:
        self.now = 0.0
        self.replicas = list(replicas)
        self.flow = FlowControl(lambda: limit_seconds, self._best, now=0.0, sequence=FIRST_SEQUENCE)
        self.commits: list[float] = []
        self.held_seconds = 0.0
        self.backlogs: list[tuple[float, float]] = []
        self._random = random.Random(seed)
        self._apply_seconds = [0.0]  # of all groups up to each
        self._writing: list[tuple[float, float, Transaction, bool]] = []
        self._batch: list[tuple[Transaction, bool]] = []
        self._waiting: dict[int, Transaction] = {}
        self._proposed = 0
        for replica in self.replicas:
            replica.next_notice = self._random.random()

    def write(self, transaction: Transaction, *, writers: int = 1, repeat: bool = True) -> None:
        for _ in range(writers):
            done = self.now + transaction.write_seconds * self._random.uniform(0.5, 1.5)
            heapq.heappush(self._writing, (done, self._random.random(), transaction, repeat))

    def run(self, seconds: float) -> None:
        for _ in range(round(seconds / STEP_SECONDS)):
            self.now += STEP_SECONDS
            self._commit()
            self._release()
            for replica in self.replicas:
                self._apply(replica)
            total = self._apply_seconds[-1]
            backlogs = [(total - replica.done_seconds) / replica.speed for replica in self.replicas]
            self.backlogs.append((self.now, min(backlogs, default=0.0)))

    def longest_backlog(self, since: float) -> float:
        """How long a failover would have taken at worst."""
        return max(seconds for time, seconds in self.backlogs if time >= since)

    def commits_per_second(self, since: float) -> float:
        return (len(self.commits) - bisect_left(self.commits, since)) / (self.now - since)

    def longest_pause(self, since: float) -> float:
        times = [since, *self.commits[bisect_left(self.commits, since) :], self.now]
        return max(later - earlier for earlier, later in pairwise(times))

    @property
    def slowed(self) -> bool:
        return self.flow.rate != math.inf

    def _best(self) -> MemberNotice | None:
        notices = (replica.notice for replica in self.replicas)
        return max(notices, key=lambda notice: notice.applied_sequence, default=None)

    def _commit(self) -> None:
        if not self._batch:
            while self._writing and self._writing[0][0] <= self.now:
                self._batch.append(heapq.heappop(self._writing)[2:])
        for transaction, _ in self._batch[self._proposed :]:
            if self.flow.wait_seconds(self.now):
                self.held_seconds += STEP_SECONDS
                return
            sequence = FIRST_SEQUENCE + len(self._apply_seconds)
            self.flow.count(self.now, sequence, transaction.size, transaction.table)
            seconds = transaction.apply_seconds * self._random.uniform(0.8, 1.2)
            self._apply_seconds.append(self._apply_seconds[-1] + seconds)
            self._note_heavy(sequence, transaction)
            self.commits.append(self.now)
            self._proposed += 1
        first = FIRST_SEQUENCE + len(self._apply_seconds) - len(self._batch)
        self._waiting |= {
            sequence: each for sequence, (each, repeat) in enumerate(self._batch, first) if repeat
        }
        self._batch, self._proposed = [], 0

    def _note_heavy(self, sequence: int, transaction: Transaction) -> None:
        if not transaction.transactional:
            group = HeavyGroup(sequence=sequence, seconds=transaction.apply_seconds)
            self.flow.throttler.add_ddl(sequence, group.seconds)
        elif transaction.size > MAX_SLICE_BYTES:
            group = HeavyGroup(sequence=sequence, size_bytes=transaction.size)
        else:
            return
        for replica in self.replicas:
            replica.backlog.heavy[sequence] = group

    def _release(self) -> None:
        if self._waiting:
            self.flow.poll(self.now)
        for sequence, transaction in list(self._waiting.items()):
            if sequence not in getattr(self.flow.throttler.throttled, transaction.waits, ()):
                self.write(self._waiting.pop(sequence))

    def _apply(self, replica: Replica) -> None:
        if not replica.blocked:
            done = replica.done_seconds + STEP_SECONDS * replica.speed
            replica.done_seconds = min(done, self._apply_seconds[-1])
        positions = replica.positions
        positions.append((self.now, bisect_right(self._apply_seconds, replica.done_seconds) - 1))
        while positions[0][0] < self.now - replica.delay:
            positions.popleft()
        is_due = self.now >= replica.next_notice
        if is_due or (self.flow.throttler.throttled.writers and self.now % URGENT_SECONDS < STEP_SECONDS):
            replica.next_notice += is_due
            replica.notice = self._notice(replica, positions[0][1])

    def _notice(self, replica: Replica, place: int) -> MemberNotice:
        """Feed the replica's backlog as `ReplicaLag` does, which sees into a group after two polls."""
        backlog, locked = replica.backlog, replica.blocked and replica.tells_lock
        applied, committed = FIRST_SEQUENCE + place, FIRST_SEQUENCE + len(self.commits)
        backlog.note_committed(self.now, committed)
        backlog.note_applied(self.now, applied, locked=locked)
        if (group := backlog.heavy.get(applied + 1)) and not replica.blocked:
            start, end = self._apply_seconds[place : place + 2]
            if start + 1.5 * replica.speed < replica.done_seconds < end:
                share = (replica.done_seconds - start) / (end - start)
                backlog.note_progress(self.now, group, share, replica.speed / (end - start))
        return MemberNotice(
            applied_sequence=applied,
            committed_sequence=committed,
            lag_seconds=backlog.lag_seconds(self.now, applied),
            catch_up_seconds=backlog.estimate(self.now, applied, committed - applied).seconds,
            apply_rates=backlog.rates,
            lock=LockNotice() if locked else None,
        )
