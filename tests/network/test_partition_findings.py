"""Every node names two members that cannot reach each other, but never a member that has stopped."""

import pytest

from tests.network.network_cluster import MARKS, NetworkCluster, network_cluster
from tests.support.seeds import CHAOS
from tests.support.waiting import until
from wolfscale.api.client import fetch_diagnosis
from wolfscale.demo.conditions import Statuses

pytestmark = MARKS


async def wait_finding(cluster: NetworkCluster, number: int, beginning: str) -> None:
    found: list[str] = []

    async def is_found() -> bool:
        diagnosis = await fetch_diagnosis(cluster.node(number).endpoint)
        found[:] = [finding.what for finding in diagnosis.findings]
        return any(what.startswith(beginning) for what in found)

    await until(is_found, lambda: f"node-{number} does not say {beginning!r}, only {found}", every=0.2)


def names_no_pair(statuses: Statuses) -> bool:
    return not any(member.cannot_reach for status in statuses.values() if status for member in status.members)


async def test_partial_partition_is_named_by_every_node_until_it_heals() -> None:
    async with network_cluster() as cluster:
        one, other = cluster.followers(await cluster.wait_writable())
        # The nodes joined at the same time, so they may be listed in either order.
        listed = [member.name for member in (await cluster.status_of(one)).members]
        pair = " and ".join(name for name in listed if name in {f"node-{one}", f"node-{other}"})
        cluster.network.cut(one, other)
        for number in cluster.numbers:
            await wait_finding(cluster, number, f"{pair} are up, but cannot reach each other")
        cluster.network.heal()
        await cluster.wait_for(names_no_pair, "the findings to go")


@pytest.mark.skipif(not CHAOS, reason="only with WOLFSCALE_HYPOTHESIS=chaos")
@pytest.mark.parametrize("targets", [(3,), (1, 3)])
async def test_one_way_cut_is_named_by_every_node(targets: tuple[int, ...]) -> None:
    async with network_cluster() as cluster:
        cluster.network.block_dialling(2, *targets)
        await wait_finding(cluster, 2, "node-2 cannot reach node-3")
        for number in (1, 3):
            await wait_finding(cluster, number, "node-2 is up, but its connections to node-3 fail")


@pytest.mark.skipif(not CHAOS, reason="only with WOLFSCALE_HYPOTHESIS=chaos")
async def test_member_that_stops_or_hangs_and_comes_back_is_in_no_pair() -> None:
    def is_unresponsive_for_long(statuses: Statuses) -> bool:
        assert names_no_pair(statuses), statuses
        status = statuses[1]
        return status is not None and any((member.silent_seconds or 0) > 15 for member in status.members)

    def is_heard_by_all(statuses: Statuses) -> bool:
        assert names_no_pair(statuses), statuses
        return all(status and all(member.alive for member in status.members) for status in statuses.values())

    async with network_cluster() as cluster:
        for stop, go_on in [
            (cluster.kill, cluster.launch),
            (cluster.pause, cluster.resume),
            (cluster.network.isolate, lambda _: cluster.network.heal()),
        ]:
            stop(3)
            await cluster.wait_for(is_unresponsive_for_long, "node-3 to be missed")
            go_on(3)
            await cluster.wait_for(is_heard_by_all, "node-3 to be back")
