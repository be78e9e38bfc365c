"""A switchover waits for named locks that change hands, but not for one that a program keeps."""

import pytest
import trio

from tests.support.single_server import fresh_node
from tests.support.waiting import until
from wolfscale.replication.lifecycle import promotion

pytestmark = pytest.mark.mariadb

QUEUED = 20
WAITING = "SELECT id FROM information_schema.processlist WHERE state = 'User lock'"


async def test_each_session_in_the_queue_of_a_named_lock_has_its_turn(monkeypatch):
    monkeypatch.setattr(promotion, "OPEN_TRANSACTIONS_SECONDS", 3600)

    async def take_turn():
        async with await database.connect() as session:
            await session.query("DO GET_LOCK('job', 600), SLEEP(0.1), RELEASE_LOCK('job')")

    async def have_queued():
        return len((await database.query(WAITING)).rows) == QUEUED

    async with fresh_node() as node:
        await node.boot()
        database = node.database
        async with await database.connect() as keeper, trio.open_nursery() as nursery:
            await keeper.query("DO GET_LOCK('kept', 0), GET_LOCK('job', 0)")
            for _ in range(QUEUED):
                nursery.start_soon(take_turn)
            await until(have_queued)
            await keeper.query("DO RELEASE_LOCK('job')")
            await promotion.end_transactions(database)
            assert await database.value("SELECT IS_FREE_LOCK('job')") == "1"
