"""Work for commits is done in batches, unless a read waits for it."""

from contextlib import asynccontextmanager

import pytest
import trio

from tests.support.replication.memory_log import MemoryLog
from tests.support.waiting import until
from wolfscale.replication.binlog_server.batches import (
    MANY_ENTRIES,
    MAX_SECONDS,
    MIN_SECONDS,
    unread_pause_seconds,
)
from wolfscale.replication.log.pace import HURRIED_ENTRIES, Pace


class Paced:
    def __init__(self):
        self.log, self.seconds, self.batches = MemoryLog(), 3600, []
        self.pace = Pace(self.log, lambda: self.seconds)

    def work(self):
        self.batches.append(self.log.commit_index)
        return True

    async def commit(self, count):
        for _ in range(count):
            self.log.commit(self.log.append(b"", term=1, kind=0))
            await trio.lowlevel.checkpoint()


@asynccontextmanager
async def after_three_commits():
    paced = Paced()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(paced.pace.run, paced.work)
        await paced.commit(1)
        await until(lambda: paced.batches)
        await paced.commit(2)
        assert paced.batches == [1]
        yield paced
        nursery.cancel_scope.cancel()


async def test_commits_during_the_pause_form_one_batch_without_a_further_commit():
    async with after_three_commits() as paced:
        paced.seconds = 0.05
        paced.pace.reconsider()
        await until(lambda: paced.batches == [1, 3])


async def test_read_that_waits_ends_the_pause_for_its_entries_and_only_a_few_more():
    async with after_three_commits() as paced:
        paced.pace.hurry(5)
        await until(lambda: paced.batches == [1, 3])
        await paced.commit(20)
    assert paced.batches == [1, *range(3, 6 + HURRIED_ENTRIES)]


async def test_work_follows_even_the_listeners_that_came_later():
    async with after_three_commits() as paced:
        paced.seconds = 0
        with paced.log.changes.calling(lambda: paced.batches.append("published")):
            await paced.commit(1)
    assert paced.batches == [1, "published", 4]


async def test_error_of_the_work_is_raised_even_if_the_task_is_cancelled():
    def work():
        scope.cancel()
        raise LookupError

    paced = Paced()
    await paced.commit(1)
    with pytest.raises(LookupError), trio.CancelScope() as scope:
        await paced.pace.run(work)


@pytest.mark.parametrize(
    ("entries_a_second", "seconds"),
    [(0, MIN_SECONDS), (20, MIN_SECONDS), (500, MAX_SECONDS), (5 * MANY_ENTRIES, 0.2), (50_000, MIN_SECONDS)],
)
def test_unread_replica_gets_fewer_batches_while_not_too_many_entries_gather(entries_a_second, seconds):
    assert unread_pause_seconds(entries_a_second) == pytest.approx(seconds)
