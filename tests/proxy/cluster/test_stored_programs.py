"""Sessions that wait for the same definitions share one request."""

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st
from trio.testing import MockClock, wait_all_tasks_blocked

from wolfscale.proxy.cluster.stored_programs import StoredPrograms
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.sql.state_use import Name, StateUse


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


@given(st.lists(st.tuples(st.integers(0, 12), st.booleans(), st.integers(0, 3)), min_size=20, max_size=60))
def test_session_waits_for_two_requests_at_most_and_sees_all_ddl_before_it(arrivals):
    request_seconds, redefined = 10, 0

    async def ask(*, term, names):
        version = StateUse(numbered=str(redefined))
        await trio.sleep(request_seconds)
        return [(name, version) for name in names]

    async def learn(name, as_of):
        began = trio.current_time()
        definitions = await programs.learn([name], 1, as_of)
        assert int(definitions.by_name[name].numbered) >= as_of
        assert trio.current_time() - began <= 2 * request_seconds

    async def arrive():
        nonlocal redefined
        async with trio.open_nursery() as nursery:
            for pause, follows_ddl, table in arrivals:
                await trio.sleep(pause)
                redefined += follows_ddl
                nursery.start_soon(learn, Name("app", f"t{table}"), redefined)

    programs = StoredPrograms(ask)
    trio.run(arrive, clock=MockClock(autojump_threshold=0))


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
