"""Sessions that wait for the same definitions share one request."""

import trio
from trio.testing import wait_all_tasks_blocked

from wolfscale.proxy.cluster.stored_programs import StoredPrograms
from wolfscale.proxy.sql.state_use import Name


async def test_sessions_that_have_queued_across_ddl_share_one_request():
    asked, may_respond = [], trio.Event()

    async def ask(*, term, names):
        asked.append(names)
        await may_respond.wait()
        return []

    programs = StoredPrograms(ask)
    async with trio.open_nursery() as nursery:
        for redefined in range(10):
            nursery.start_soon(programs.learn, [Name("app", "book")], 1, redefined)
            await wait_all_tasks_blocked()
        may_respond.set()
    assert len(asked) == 2
