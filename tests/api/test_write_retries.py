"""A write whose outcome was unknown once is never reported as not executed."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from wolfscale.api.data.gateway import OutcomeUnknown
from wolfscale.api.data.writing import run_on_leader
from wolfscale.api.problems import Problem
from wolfscale.common.reports.deadly_statements import DeadlyStatement
from wolfscale.mysql.errors import ConnectionLost


@pytest.mark.autojump
async def test_retry_that_loses_its_connection_after_the_deadline_stays_unknown():
    errors = [OutcomeUnknown("the leader died"), ConnectionLost("the next one too")]

    async def attempt(_session):
        raise errors.pop(0)

    # The pause between the two attempts is longer than this.
    session = nullcontext(SimpleNamespace(term=1))
    gateway = SimpleNamespace(write_wait_seconds=0.001, leader=lambda **_: session)
    with pytest.raises(Problem) as refused:
        await run_on_leader(gateway, attempt, sql="", retries_unknown=True)
    assert refused.value.body.error == "outcome_unknown"


@pytest.mark.autojump
@pytest.mark.parametrize(
    ("losses", "code"),
    [
        ([(1, ConnectionLost), (1, ConnectionLost), (2, ConnectionLost)], "servers_lost"),
        ([(1, OutcomeUnknown), (2, ConnectionLost)], "outcome_unknown"),
        ([(1, ConnectionLost), (2, OutcomeUnknown)], "outcome_unknown"),
    ],
)
async def test_write_that_loses_two_leaders_reaches_no_third(losses, code):
    left = list(losses)

    async def attempt(_session):
        raise left.pop(0)[1]("it died")

    gateway = SimpleNamespace(
        write_wait_seconds=60,
        leader=lambda **_: nullcontext(SimpleNamespace(term=left[0][0])),
        report_deadly=lambda sql: DeadlyStatement(digest="0123", text=sql, user=""),
    )
    with pytest.raises(Problem, match="digest 0123 was in flight on two servers") as refused:
        await run_on_leader(gateway, attempt, sql="INSERT t", retries_unknown=True)
    assert (refused.value.body.error, left) == (code, [])
