"""The turns of one worker, on a clock that the tests advance."""

import hypothesis
import pytest
from hypothesis import strategies as st

from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.relay import turns as module
from wolfscale.proxy.relay.relay import POLL_SECONDS
from wolfscale.proxy.relay.turns import MAX_QUEUE_SECONDS, TURN_SECONDS, Turns

TICK = 0.001


class Read:
    def __init__(self, worker, ticks):
        self.worker, self.ticks, self.arrived, self.sent_at = worker, ticks, worker.now, None

    def on_turn(self):
        assert self.sent_at is None
        self.sent_at = self.worker.now
        self.worker.sent.append(self)


class Worker:
    """This worker's server takes a fixed time for each read, however many it runs."""

    def __init__(self, limit):
        self.now, self.numbers, self.sent, self.most_at_once = 0, SharedNumbers(), [], 0
        self.turns = Turns(Progress(self.numbers))
        self.turns.limit[0] = limit

    def run(self, lengths, limits=None):
        """Let reads of these lengths in ticks arrive together, and return them when all were sent."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(module, "monotonic", lambda: self.now * TICK)
            reads = [Read(self, ticks) for ticks in lengths]
            for read in reads:
                if self.turns.take(read):
                    read.on_turn()
            while len(self.sent) < len(reads):
                assert self.numbers.queued[0] == len(reads) - len(self.sent)
                running = [read for read in self.sent if read.sent_at + read.ticks > self.now]
                self.most_at_once = max(self.most_at_once, len(running))
                self.now += 1
                self.turns.limit[0] = (limits or {}).get(self.now, self.turns.limit[0])
                for read in running:
                    if read.sent_at + read.ticks == self.now:
                        self.turns.end(read)
                if self.now % round(POLL_SECONDS / TICK) == 0:
                    self.turns.poll()
        assert not self.numbers.queued[0]
        return reads


@pytest.mark.parametrize("limit", [1, 2, 8])
def test_short_reads_run_so_many_at_once_and_leave_no_turn_unused(limit):
    worker = Worker(limit)
    reads = worker.run([5] * 40)
    assert [read.sent_at for read in reads] == [5 * (place // limit) for place in range(40)]
    assert worker.most_at_once == limit


def test_reads_that_wait_for_a_lock_give_their_turns_up():
    reads = Worker(2).run([10_000] * 10)
    assert reads[-1].sent_at * TICK <= 4 * (TURN_SECONDS + POLL_SECONDS)


def test_reads_that_are_slow_only_because_too_many_share_a_core_return_to_one_at_a_time(monkeypatch):
    worker, ticks = Worker(1), 3
    monkeypatch.setattr(module, "monotonic", lambda: worker.now * TICK)
    worker.sent += [Read(worker, ticks) for _ in range(32)]  # These began before the machine was full.
    without_turn, arriving = set(worker.sent), 32
    for worker.now in range(1000):
        for read in [Read(worker, ticks) for _ in range(arriving)]:
            if worker.turns.take(read):
                read.on_turn()
        running, arriving = list(worker.sent), 0
        for read in running:
            read.ticks -= 1 / len(running)
            if read.ticks <= 0:
                worker.sent.remove(read)
                arriving += 1
                if read not in without_turn:
                    worker.turns.end(read)
        if worker.now % round(POLL_SECONDS / TICK) == 0:
            worker.turns.poll()
    assert len(worker.sent) == 1


def test_queue_is_sent_when_the_machine_is_no_longer_full():
    assert Worker(1).run([5] * 100, limits={12: 0})[-1].sent_at == 15


@hypothesis.given(
    st.integers(1, 4),
    st.lists(st.sampled_from([1, 5, 19, 21, 50, 10_000]), max_size=150),
    st.dictionaries(st.integers(1, 300), st.integers(0, 4), max_size=3),
)
@hypothesis.example(1, [19] * 150, {})
@hypothesis.settings(max_examples=25, deadline=None)
def test_no_read_is_overtaken_or_starves(limit, lengths, limits):
    worker = Worker(limit)
    reads = worker.run(lengths, limits)
    assert worker.sent == reads
    assert worker.now * TICK <= MAX_QUEUE_SECONDS + POLL_SECONDS
