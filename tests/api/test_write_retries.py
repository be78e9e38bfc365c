"""A write whose outcome was unknown once is never reported as not executed."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest
import trio

from wolfscale.api.data.writing import OutcomeUnknown, run_on_leader
from wolfscale.api.problems import Problem
from wolfscale.mysql.errors import ConnectionLost


@pytest.mark.autojump
async def test_retry_that_loses_its_connection_after_the_deadline_stays_unknown():
    errors = [OutcomeUnknown("the leader died"), ConnectionLost("the next one too")]

    async def attempt(_session):
        await trio.sleep(0.7)
        raise errors.pop(0)

    gateway = SimpleNamespace(write_wait_seconds=1, leader=lambda **_: nullcontext())
    with pytest.raises(Problem) as refused:
        await run_on_leader(gateway, attempt, retries_unknown=True)
    assert refused.value.body.error == "outcome_unknown"
