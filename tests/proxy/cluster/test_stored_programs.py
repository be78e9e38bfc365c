"""Sessions that wait for the same definitions share one request."""

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from wolfscale.proxy.cluster.stored_programs import StoredPrograms
from wolfscale.proxy.errors import ControlLost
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


async def test_sessions_that_have_queued_for_different_names_share_one_request():
    asked, may_respond = [], trio.Event()

    async def ask(*, term, names):
        asked.append(len(names))
        await may_respond.wait()
        return []

    programs = StoredPrograms(ask)
    async with trio.open_nursery() as nursery:
        for number in range(100):
            nursery.start_soon(programs.learn, [Name("app", f"t{number}")], 1, 0)
            await wait_all_tasks_blocked()
        may_respond.set()
    assert asked == [1, 99]


async def test_locked_definition_fails_only_the_session_that_needs_it():
    first, free, locked = (Name("app", name) for name in ("first", "free", "locked"))
    may_respond = trio.Event()

    async def ask(*, term, names):
        await may_respond.wait()
        if locked in names:
            raise ControlLost("a definition could not be read")
        return []

    async def learn_in_vain():
        with pytest.raises(ControlLost):
            await programs.learn([locked], 1, 0)

    programs = StoredPrograms(ask)
    async with trio.open_nursery() as nursery:
        for name in (first, free):
            nursery.start_soon(programs.learn, [name], 1, 0)
            await wait_all_tasks_blocked()
        nursery.start_soon(learn_in_vain)
        await wait_all_tasks_blocked()
        may_respond.set()
    assert programs.known(1, 0).by_name.keys() == {first, free}
