"""A switchover waits for the sessions that keep state on the leader, unless they are abandoned."""

import pytest
import trio
from trio.testing import MockClock

from wolfscale.cluster.proxy_calls.leader_state import holders_in, lasting_holders
from wolfscale.cluster.proxy_calls.snapshots import ABANDONED_SECONDS
from wolfscale.proxy.cluster.processes import NodeProcesses

SESSION = {"Id": "9", "User": "app", "Leader_id": "7", "Command": "Sleep", "Time": "0"}
LOCKS, LONG = {"Held_on_leader": "named locks"}, {"Time": str(ABANDONED_SECONDS)}
SESSIONS = {
    "older proxy": ({}, ""),
    "no state": ({"Held_on_leader": ""}, ""),
    "lock": (LOCKS, "named locks"),
    "lost with an earlier leader": (LOCKS | {"Leader_id": ""}, ""),
    "abandoned": (LOCKS | LONG, ""),
    "long statement": (LOCKS | LONG | {"Command": "Query"}, "named locks"),
    "after a CALL": ({"Held_on_leader": "user variables"}, ""),
    "lock and CALL": ({"Held_on_leader": "named locks, user variables"}, "named locks"),
    "large variable": ({"Held_on_leader": (LARGE := "user variables of more than 64 KiB")}, LARGE),
}


@pytest.mark.parametrize(("session", "state"), SESSIONS.values(), ids=list(SESSIONS))
def test_session_counts_while_it_is_in_use_and_has_state_to_lose(session, state):
    found = holders_in(NodeProcesses(node="a", sessions=[SESSION | session]), with_abandoned=False)
    assert found == ({"9": f"the {state} of app (session 9)"} if state else {})


UNKNOWN = "the sessions that db1 has not reported"
REPORTS = {
    "none": ([""], []),
    "a job": (["ab", "ac", "ab"], ["a"]),
    "requests that overlap": (["ab", "bc", "ca"], []),
    "no report": ([None], [UNKNOWN]),
    "a report that is missed": (["a", None, "a"], [UNKNOWN]),
}


@pytest.mark.parametrize(("reports", "named"), REPORTS.values(), ids=list(REPORTS))
def test_only_state_that_lasts_is_waited_for(reports, named):
    left = iter(reports)

    async def ask():
        ids = next(left, reports[-1])
        return {"db1": None if ids is None else {id: id for id in ids}, "db2": {}}

    assert trio.run(lasting_holders, ask, clock=MockClock(autojump_threshold=0)) == named
