"""A write whose outcome was unknown once is never reported as not executed, and none is sent for ever."""

import itertools
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from wolfscale.api.data.attempts import run_attempts
from wolfscale.api.data.gateway import NoLeaderError, OutcomeUnknown, Purpose, ServersLost, TransactionLost
from wolfscale.api.problems import Problem
from wolfscale.mysql.errors import ConnectionLost, ServerError

UNKNOWN = OutcomeUnknown("the leader died")
LOSSES = [UNKNOWN, ConnectionLost("it died"), TransactionLost("it died")]
ENDINGS = [
    (NoLeaderError("none"), "no_leader"),
    (ServersLost("two", may_be_committed=False), "servers_lost"),
    (ServersLost("two", may_be_committed=True), "outcome_unknown"),
    (ServerError(1205, "HY000", "timeout"), "locked"),
    (ConnectionLost("the next one too"), "connection_lost"),
    (UNKNOWN, "outcome_unknown"),
]


@pytest.mark.parametrize(("first", "ending"), list(itertools.product(LOSSES, ENDINGS)))
async def test_second_attempt_is_the_last_and_keeps_a_doubt_of_the_first(first, ending):
    errors = [first, ending[0]]

    async def attempt(_session):
        raise errors.pop(0)

    gateway = SimpleNamespace(session=lambda _purpose, new: nullcontext())
    with pytest.raises(Problem) as refused:
        await run_attempts(gateway, Purpose(), attempt, retries_unknown=True)
    assert (refused.value.body.error, errors) == ("outcome_unknown" if first is UNKNOWN else ending[1], [])
