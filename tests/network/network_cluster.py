"""A cluster whose nodes are hosts of a network that can be cut. Clients reach every node all the same."""

import gc
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, closing
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.cluster.logs import assert_no_secret
from tests.support.cluster.under_test import WORKERS, ClusterUnderTest
from tests.support.network import Network, host_address
from tests.support.requirements import Requirement
from wolfscale.demo.plan import NodePlan, Settings

MARKS = [
    pytest.mark.cluster,
    pytest.mark.faults,
    pytest.mark.requires(Requirement.PACKET_FILTERS),
    # PyMySQL leaks its socket when a connection is refused or breaks during the login (1.1, `connect`).
    pytest.mark.filterwarnings(r"ignore:.*socket.socket (.*family=1|\[closed\]):Warning"),
]
"""The `pytestmark` of a module that uses such a cluster."""


class NetworkCluster(ClusterUnderTest):
    """The ports for clients and HTTP are relayed from loopback: a node that is down closes, not refuses."""

    def __init__(
        self, nodes: int, settings: Settings | None, node_settings: Mapping[int, Settings] | None
    ) -> None:
        settings = dict(settings or {})
        settings["proxy"] = {"workers": WORKERS, **settings.get("proxy", {})}
        super().__init__(nodes, settings=settings, node_settings=node_settings)
        hosts = tuple(replace(node, peer_host=host_address(node.number)) for node in self.plan.nodes)
        self._plan = replace(self.plan, nodes=hosts)
        self.network = Network({node.number: (node.mysql_port, node.http_port) for node in hosts})

    def network_namespace(self, node: NodePlan) -> Path:
        return self.network.namespace(node.number)


@asynccontextmanager
async def network_cluster(
    nodes: int = 3, *, settings: Settings | None = None, node_settings: Mapping[int, Settings] | None = None
) -> AsyncIterator[NetworkCluster]:
    """Yield a cluster whose nodes all serve. Its files stay if the block fails."""
    cluster = NetworkCluster(nodes, settings, node_settings)
    with closing(cluster.network):
        try:
            await cluster.start()
            yield cluster
        except BaseException as error:
            # A run of many rounds would otherwise tell it only at its end.
            print(f"failed: {error!r}")
            for number in cluster.numbers:
                print(f"--- node-{number}, {cluster.node(number).log_path}\n{cluster.log_tail(number, 40)}")
            raise
        finally:
            cluster.network.heal()
            await cluster.stop()
            gc.collect()
    assert_no_secret(cluster)
    cluster.remove_files()
