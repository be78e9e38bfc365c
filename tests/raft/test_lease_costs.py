"""One writer commits on a simulated clock, while holders of read leases pause or sync slowly."""

import heapq
import itertools
from collections import defaultdict
from random import Random
from statistics import mean

import pytest

from wolfscale.raft.core import Raft
from wolfscale.raft.types import HardState, LogBase, Member, Membership, RaftConfig, Suffrage

HOP, SYNC, THINK, BEGIN = 0.0001, 0.0005, 0.004, 5
LEADER = "a"


class Log(list):
    last_index = property(len)

    def __init__(self, ids):
        members = tuple(
            Member(id=id, name=id, address=id, number=number, suffrage=Suffrage.VOTER)
            for number, id in enumerate(ids, 1)
        )
        self.base = LogBase(membership=Membership(next_number=len(ids) + 1, members=members))

    def term(self, index):
        return self[index - 1].term if index else 0

    def entries(self, first, last, _bytes):
        return self[first - 1 : last]


class Run:
    """The members `unwell` pause once in each period, at a random moment, and take `sync` for a sync."""

    def __init__(self, ids, unwell, *, pause=0, period=1, sync=SYNC, seconds=15):
        self.now, self.events, self.order = 0.0, [], itertools.count()
        self.unwell, self.pause, self.period, self.sync = unwell, pause, period, sync
        self.phases = defaultdict(Random(0).random)
        self.held, self.unsynced, self.syncing = defaultdict(list), defaultdict(list), set()
        self.awaited, self.commits = None, 0
        self.logs = {id: Log(ids) for id in ids}
        self.rafts = {
            id: Raft(
                config=RaftConfig(id=id, election_ticks=20 if id == LEADER else 60, heartbeat_ticks=5),
                log=self.logs[id],
                hard_state=HardState(),
                random=Random(id),
                clock=lambda: self.now,
            )
            for id in ids
        }
        for number, id in enumerate(ids):
            self.later(0.03 * number, id, self.tick, id)
        self.later(BEGIN, LEADER, self.write)
        while self.now < BEGIN + seconds:
            self.step()
        self.share_of_rate = self.commits * (2 * HOP + SYNC + THINK) / seconds

    def later(self, seconds, id, action, *arguments: object):
        at = due = self.now + seconds
        if id in self.unwell and due > BEGIN:
            number = due // self.period
            start = number * self.period + self.phases[id, number] * (self.period - self.pause)
            at = max(due, start + self.pause) if due >= start else due
        heapq.heappush(self.events, (at, due, next(self.order), id, action, arguments))

    def send(self, id, messages):
        for to, message in messages:
            self.later(HOP, to, self.rafts[to].step, id, message)

    def synced(self, id, batch):
        self.syncing.remove(id)
        self.rafts[id].persisted(batch[-1].number)
        for ready in batch:
            self.send(id, ready.messages_after_persist)

    def tick(self, id):
        self.rafts[id].tick()
        self.rafts[id].confirm_reads(wants_lease=True)
        self.later(0.1, id, self.tick, id)
        if self.now > BEGIN:
            self.held[id].append(self.rafts[id].lease.until > self.now)

    def write(self):
        self.awaited = self.rafts[LEADER].propose([b"row"])

    def step(self):
        self.now, _, _, id, action, arguments = heapq.heappop(self.events)
        action(*arguments)
        raft = self.rafts[id]
        if id != LEADER:
            raft.report_receipt()
        while ready := raft.ready():
            self.logs[id] += ready.entries
            self.send(id, ready.messages)
            if ready.needs_persist or ready.messages_after_persist:
                self.unsynced[id].append(ready)
        if self.unsynced[id] and id not in self.syncing:
            self.syncing.add(id)
            self.later(self.sync if id in self.unwell else SYNC, id, self.synced, id, self.unsynced.pop(id))
        if id == LEADER and self.awaited and raft.commit_index >= self.awaited:
            self.awaited, self.commits = None, self.commits + 1
            self.later(THINK, LEADER, self.write)


@pytest.mark.parametrize(("pause", "period"), [(0.05, 0.1), (0.08, 0.4), (0.02, 0.1), (0.3, 2)])
def test_holder_that_stutters_costs_under_a_tenth(pause, period):
    run = Run("abc", "c", pause=pause, period=period)
    assert run.share_of_rate > 0.9
    assert all(run.held["b"])


def test_two_holders_that_stutter_do_not_excuse_each_other():
    assert Run("abcde", "de", pause=0.05, period=0.2).share_of_rate > 0.9


def test_holder_with_a_slow_disk_costs_nothing_and_keeps_its_lease():
    run = Run("abc", "c", sync=0.3, seconds=3)
    assert run.share_of_rate > 0.99
    assert all(run.held["c"])


@pytest.mark.parametrize(("pause", "period"), [(0.01, 0.02), (0.03, 0.1), (0.08, 0.4)])
def test_holders_that_all_stutter_keep_their_leases(pause, period):
    run = Run("abc", "abc", pause=pause, period=period)
    assert min(map(mean, run.held.values())) > 0.98
