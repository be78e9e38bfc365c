"""The time for which a request has run is no time without a leader."""

from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
import trio

from wolfscale.api.data.writing import run_on_leader
from wolfscale.mysql.errors import ConnectionLost


@pytest.mark.autojump
async def test_request_that_loses_its_leader_after_a_long_run_gets_the_whole_wait_for_the_next():
    waits = []

    @asynccontextmanager
    async def leader(*, until, database, sql):
        waits.append(until - trio.current_time())
        yield SimpleNamespace(term=len(waits))

    async def attempt(session):
        await trio.sleep(60)
        if session.term == 1:
            raise ConnectionLost("the leader has stepped down")
        return "done"

    gateway = SimpleNamespace(write_wait_seconds=15, leader=leader)
    assert await run_on_leader(gateway, attempt, sql="", retries_unknown=False) == "done"
    assert waits == pytest.approx([15, 15], abs=0.1)
