"""Network faults and kills at random, several at once, under clients whose history is checked.

Each round has a new cluster and prints its seed. The seed decides the faults and their durations; which node
leads at each moment is the cluster's choice.
"""

import math
import os
import random
import time

import pytest
import trio

from tests.network.network_cluster import MARKS, NetworkCluster, network_cluster
from tests.network.network_history import checked_history
from tests.support.seeds import CHAOS, chance_from
from wolfscale.demo import Part
from wolfscale.demo.conditions import writable_node

pytestmark = [*MARKS, pytest.mark.skipif(not CHAOS, reason="only with WOLFSCALE_HYPOTHESIS=chaos")]

ROUND_SECONDS = 120
ROUNDS = math.ceil(float(os.environ.get("WOLFSCALE_NETWORK_SECONDS", "480")) / ROUND_SECONDS)


async def add_fault(cluster: NetworkCluster, chance: random.Random) -> str:
    """Add a fault, every second time at the leader, and return its description."""
    one, *others = chance.sample(cluster.numbers, len(cluster.numbers))
    if chance.random() < 0.5 and (leader := writable_node(await cluster.statuses())) is not None:
        one, others = leader, [one if number == leader else number for number in others]
    other, percent, network = others[0], chance.choice([5, 20, 50]), cluster.network
    faults = {
        f"isolate {one}": lambda: network.isolate(one),
        f"isolate {one} with {other}": lambda: network.isolate(one, other),
        f"cut {one} from {other}": lambda: network.cut(one, other),
        "cut all": network.cut_all,
        f"{one} cannot dial": lambda: network.block_dialling(one),
        f"{one} cannot dial {other}": lambda: network.block_dialling(one, other),
        f"{one} cannot be dialled": lambda: [network.block_dialling(number, one) for number in others],
        f"drop packets from {one}": lambda: network.drop_packets(one),
        f"drop packets from {other} to {one}": lambda: network.drop_packets(other, one),
        f"lose {percent} %": lambda: network.lose(percent),
        **{f"kill {part.value} of {one}": lambda part=part: cluster.kill(one, part) for part in Part},
    }
    description, fault = chance.choice(list(faults.items()))
    fault()
    return description


def tell(what: str) -> None:
    """Print a step with the time that the nodes' logs have."""
    print(time.strftime("%H:%M:%S", time.gmtime()), what, flush=True)


@pytest.mark.parametrize(
    ("round_number", "nodes"), [(number, 3 if number % 2 else 5) for number in range(1, ROUNDS + 1)]
)
async def test_cluster_with_random_faults_keeps_its_history_and_serves_again(
    round_number: int, nodes: int
) -> None:
    chance = chance_from(round_number)
    async with network_cluster(nodes) as cluster, checked_history(cluster) as history:
        end = trio.current_time() + ROUND_SECONDS
        while trio.current_time() < end:
            for _ in range(chance.randint(1, 3)):
                tell(await add_fault(cluster, chance))
                await trio.sleep(chance.choice([0.3, 3, 10]) * chance.random())
            cluster.check_processes()
            for number in cluster.numbers:
                if not cluster.is_running(number):
                    tell(f"start {number}")
                    cluster.launch(number)
            await trio.sleep(chance.choice([0, 3]) * chance.random())
            tell("heal")
            cluster.network.heal()
            # Otherwise the next faults meet a cluster that is still recovering.
            if chance.random() < 0.6:
                await history.wait_served()
                tell("all nodes serve")
