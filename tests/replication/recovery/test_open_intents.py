"""The sweep closes the intents of sessions that are gone, and no others."""

from types import SimpleNamespace

import pytest
import trio

from wolfscale.replication.recovery.open_intents import OpenIntents


@pytest.mark.autojump
async def test_session_that_begins_while_the_sessions_are_listed_keeps_its_intent():
    async def nothing(_reason, **_named: object):
        pass

    async def ids():
        await intents.begin(2)
        scope.cancel()
        return set()

    database = SimpleNamespace(sessions=SimpleNamespace(ids=ids, marked=set()))
    intents = OpenIntents(database=database, mark=SimpleNamespace(begin=nothing, end=lambda _session: None))
    await intents.begin(1)
    with trio.CancelScope() as scope:
        await intents.sweep()
    assert intents.count == 1
    assert database.sessions.marked == {2}
