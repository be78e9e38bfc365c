"""A switchover waits for a snapshot unless it is abandoned, or a proxy can replay it."""

import pytest

from wolfscale.cluster.proxy_calls.snapshots import ABANDONED_SECONDS, worth_waiting
from wolfscale.proxy.cluster.processes import REPLAYABLE, NodeProcesses, by_leader_connection
from wolfscale.replication.lifecycle.long_work import Snapshot

SESSION = {"Id": "99", "Leader_id": "7", "Command": "Sleep", "Time": "0"}
LONG = str(ABANDONED_SECONDS)
CASES = {
    "older proxy": ({}, 0, [99]),
    "replayable": ({REPLAYABLE: "yes"}, 0, []),
    "abandoned, with keepalives": ({"Time": LONG}, 0, []),
    "slow to take its result": ({"Time": LONG, "Command": "Query"}, ABANDONED_SECONDS, [99]),
    "direct client": ({"Leader_id": "", "Server": "follower", "Reader_id": "7"}, 0, [7]),
    "abandoned direct client": ({"Leader_id": ""}, ABANDONED_SECONDS, []),
}


@pytest.mark.parametrize(("session", "idle_seconds", "ids"), CASES.values(), ids=list(CASES))
def test_snapshot_counts_unless_abandoned_or_replayable(session, idle_seconds, ids):
    sessions = by_leader_connection([NodeProcesses(node="follower", sessions=[SESSION | session])], "leader")
    named = worth_waiting([Snapshot(connection_id=7, user="app", idle_seconds=idle_seconds)], sessions)
    assert named == [f"a dump or other long read by app (session {id})" for id in ids]
