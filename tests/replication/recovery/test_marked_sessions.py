"""The sweep unmarks the sessions that are gone, and no others."""

from types import SimpleNamespace

import pytest
import trio

from wolfscale.replication.recovery.marked_sessions import MarkedSessions


@pytest.mark.autojump
async def test_session_that_begins_while_the_sessions_are_listed_stays_marked():
    async def nothing(_reason, **_named: object):
        pass

    async def ids():
        await marked_sessions.begin(2)
        scope.cancel()
        return set()

    database = SimpleNamespace(
        sessions=SimpleNamespace(ids=ids, marked=set(), programs=set()), data_directory="."
    )
    marked_sessions = MarkedSessions(
        database=database, mark=SimpleNamespace(begin=nothing, end=lambda _session: None)
    )
    await marked_sessions.begin(1)
    with trio.CancelScope() as scope:
        await marked_sessions.sweep()
    assert marked_sessions.count == 1
    assert database.sessions.marked == {2}
