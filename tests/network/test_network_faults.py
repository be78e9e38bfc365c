"""One network fault at a time, under clients whose history is checked. `make chaos` runs all of them."""

import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import pytest
import trio

from tests.network.network_cluster import MARKS, NetworkCluster, network_cluster
from tests.network.network_history import History, checked_history
from tests.support.seeds import CHAOS, chance_from

pytestmark = MARKS


@dataclass(frozen=True, kw_only=True)
class Scene:
    """A cluster under load, its leader before the fault, and one of the followers."""

    cluster: NetworkCluster
    history: History
    chance: random.Random
    leader: int
    follower: int

    async def wait_noticed(self, source: int, target: int) -> None:
        """Wait until a node has lost its stream to another, and has failed to open a new one."""
        await self.cluster.wait_for(
            lambda statuses: (
                (status := statuses[source]) is not None
                and any(member.unreachable for member in status.members if member.name == f"node-{target}")
            ),
            f"node-{source} to notice that it cannot reach node-{target}",
        )

    async def wait_served_without(self, *numbers: int) -> None:
        """Wait until all other members serve their clients."""
        await self.history.wait_served(*(set(self.cluster.numbers) - set(numbers)))


async def leader_isolated(scene: Scene) -> None:
    scene.cluster.network.isolate(scene.leader)
    await scene.cluster.wait_successor(scene.leader)
    await scene.wait_served_without(scene.leader)
    await scene.history.wait_refused(scene.leader)


async def leader_isolated_with_the_proxy(scene: Scene) -> None:
    await _isolate_with_the_proxy(scene, scene.leader)


async def follower_isolated_with_the_proxy(scene: Scene) -> None:
    await _isolate_with_the_proxy(scene, scene.follower)


async def _isolate_with_the_proxy(scene: Scene, node: int) -> None:
    minority = node, scene.cluster.proxy.number
    scene.cluster.network.isolate(*minority)
    await scene.history.wait_refused(*minority)
    await scene.wait_served_without(node)
    await scene.history.wait_refused(*minority)


async def follower_reached_only_by_the_proxy(scene: Scene) -> None:
    for other in scene.cluster.followers(scene.follower):
        scene.cluster.network.cut(scene.follower, other)
    await scene.history.wait_refused(scene.follower)
    await scene.history.wait_served(*(set(scene.cluster.entrances) - {scene.follower}))


async def leader_in_largest_minority(scene: Scene) -> None:
    minority = [scene.leader, scene.follower][: len(scene.cluster.numbers) // 2]
    scene.cluster.network.isolate(*minority)
    await scene.wait_noticed(scene.leader, min(set(scene.cluster.numbers) - set(minority)))
    await scene.wait_served_without(*minority)


async def follower_isolated(scene: Scene) -> None:
    scene.cluster.network.isolate(scene.follower)
    await scene.wait_noticed(scene.follower, scene.leader)
    await scene.wait_served_without(scene.follower)
    await scene.history.wait_refused(scene.follower)


async def leader_cannot_dial(scene: Scene) -> None:
    scene.cluster.network.block_dialling(scene.leader)
    await scene.wait_noticed(scene.leader, scene.follower)
    await scene.wait_served_without(scene.leader)


async def leader_cannot_be_dialled(scene: Scene) -> None:
    for follower in scene.cluster.followers(scene.leader):
        scene.cluster.network.block_dialling(follower, scene.leader)
    await scene.wait_noticed(scene.follower, scene.leader)
    await scene.wait_served_without(scene.leader)


async def follower_cannot_dial(scene: Scene) -> None:
    scene.cluster.network.block_dialling(scene.follower)
    await scene.wait_noticed(scene.follower, scene.leader)
    await scene.wait_served_without(scene.follower)


async def packets_of_leader_dropped(scene: Scene) -> None:
    scene.cluster.network.drop_packets(scene.leader)
    await scene.wait_noticed(scene.leader, scene.follower)
    await scene.wait_served_without(scene.leader)


async def packets_to_leader_dropped(scene: Scene) -> None:
    for follower in scene.cluster.followers(scene.leader):
        scene.cluster.network.drop_packets(follower, scene.leader)
    await scene.wait_noticed(scene.follower, scene.leader)
    await scene.wait_served_without(scene.leader)


async def leader_cut_from_one_follower(scene: Scene) -> None:
    scene.cluster.network.cut(scene.leader, scene.follower)
    await scene.wait_noticed(scene.follower, scene.leader)
    await scene.wait_served_without(scene.leader, scene.follower)


async def all_cut_but_from_one_follower(scene: Scene) -> None:
    """Only that follower reaches a majority, so it must come to lead."""
    others = scene.cluster.followers(scene.follower)
    for one in others:
        for other in others[: others.index(one)]:
            scene.cluster.network.cut(one, other)
    await scene.wait_noticed(others[0], others[1])
    await scene.history.wait_served(scene.follower)


async def leader_flapping(scene: Scene) -> None:
    """The durations lie on both sides of the election timeout."""
    for _ in range(6):
        seconds = (scene.chance.uniform(0.2, 5), scene.chance.uniform(0.2, 3))
        await scene.cluster.network.flap(await scene.cluster.wait_writable(), [seconds])


async def follower_flapping(scene: Scene) -> None:
    seconds = [(scene.chance.uniform(0.2, 5), scene.chance.uniform(0.2, 3)) for _ in range(6)]
    await scene.cluster.network.flap(scene.follower, seconds)


async def packets_lost(scene: Scene) -> None:
    scene.cluster.network.lose(scene.chance.choice([2, 5, 10, 20]))
    for _ in range(3):
        await scene.history.wait_served()


async def all_cut(scene: Scene) -> None:
    scene.cluster.network.cut_all()
    await scene.cluster.wait_for(
        lambda statuses: all(status is not None and status.leader is None for status in statuses.values()),
        "all nodes to be without a leader",
    )


Fault = Callable[[Scene], Awaitable[None]]
SHORT: list[Fault] = [
    leader_isolated,
    leader_isolated_with_the_proxy,
    follower_reached_only_by_the_proxy,
    leader_cannot_dial,
    all_cut,
]
LONG: list[Fault] = [
    leader_in_largest_minority,
    follower_isolated,
    follower_isolated_with_the_proxy,
    leader_cannot_be_dialled,
    follower_cannot_dial,
    packets_of_leader_dropped,
    packets_to_leader_dropped,
    leader_cut_from_one_follower,
    all_cut_but_from_one_follower,
    leader_flapping,
    follower_flapping,
    packets_lost,
]


@pytest.mark.parametrize("fault", SHORT + LONG if CHAOS else SHORT)
@pytest.mark.parametrize("nodes", [3, 5] if CHAOS else [3])
async def test_cluster_with_a_network_fault_keeps_its_history_and_serves_again(
    nodes: int, fault: Fault
) -> None:
    chance = chance_from(1)
    async with network_cluster(nodes, has_proxy=True) as cluster, checked_history(cluster) as history:
        leader = await cluster.wait_writable()
        follower = chance.choice(cluster.followers(leader))
        await fault(Scene(cluster=cluster, history=history, chance=chance, leader=leader, follower=follower))
        if CHAOS:
            # The fault outlasts a different set of the product's timeouts each time.
            await trio.sleep(chance.uniform(0, 20))
        cluster.network.heal()
