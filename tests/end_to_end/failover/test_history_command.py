"""`wolfscale history` lists a real cluster's changes of leader with their causes, also after restarts."""

import json
import time

import pytest

from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.under_test import ClusterUnderTest
from wolfscale.demo import Part
from wolfscale.demo.conditions import serving

pytestmark = pytest.mark.cluster


async def history(cluster: ClusterUnderTest, number: int) -> list[dict]:
    code, shown, said = await wolfscale("history", "--json", *config_of(cluster, number))
    assert code == 0, said
    return json.loads(shown)["changes"]


async def test_history_has_a_switchover_a_stop_and_a_kill_after_all_nodes_have_restarted(
    cluster: ClusterUnderTest,
) -> None:
    began, first = time.time(), await cluster.wait_writable()
    code, _, said = await wolfscale("switch-over", *config_of(cluster, first))
    assert code == 0, said
    stopped = await cluster.wait_writable(other_than=first)
    await cluster.terminate(stopped)
    killed = await cluster.wait_writable(other_than=stopped)
    _, shown, _ = await wolfscale("history", *config_of(cluster, killed))
    assert f"node-{stopped} transferred leadership: it was stopping" in " ".join(shown.decode().split())
    assert max(map(len, shown.splitlines())) <= 80
    cluster.launch(stopped)
    await cluster.wait_for(serving(*cluster.numbers), "all nodes to serve")
    cluster.kill(killed, Part.BOTH)
    last = await cluster.wait_writable(other_than=killed)
    before = await history(cluster, last)
    assert before[0]["kind"] == "bootstrap"
    assert {
        f"node-{first} transferred leadership: a switchover was requested",
        f"the connection to node-{killed} was lost",
    } <= {change["cause"] for change in before if began <= change["time"] <= time.time()}
    assert before[-1]["leader"] == f"node-{last}"

    for number in {*cluster.numbers} - {killed}:
        cluster.kill(number, Part.BOTH)
    for number in cluster.numbers:
        cluster.launch(number)
    await cluster.wait_for(serving(*cluster.numbers), "all nodes to serve")
    after = await history(cluster, killed)
    assert after[: len(before)] == before
    assert len(after) > len(before)
