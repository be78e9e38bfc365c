"""A cluster whose nodes are hosts of a network that can be cut. Clients reach every node all the same."""

import gc
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, closing, nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.cluster.logs import assert_no_secret
from tests.support.cluster.proxy import wait_following
from tests.support.cluster.under_test import WORKERS, ClusterUnderTest
from tests.support.forked_nodes import ForkedCommand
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
    """The ports for clients and HTTP are relayed from loopback: a node that is down closes, not refuses.

    Attributes:
        proxy: This standalone proxy has a host and a number of its own, but is not among `numbers`.
    """

    def __init__(
        self,
        nodes: int,
        settings: Settings | None,
        node_settings: Mapping[int, Settings] | None,
        *,
        has_proxy: bool = False,
        opens_http: bool = False,
    ) -> None:
        settings = dict(settings or {})
        settings["proxy"] = {"workers": WORKERS, **settings.get("proxy", {})}
        super().__init__(nodes + has_proxy, settings=settings, node_settings=node_settings)
        hosts = tuple(replace(node, peer_host=host_address(node.number)) for node in self.plan.nodes)
        if opens_http:
            hosts = tuple(_with_open_http(node) for node in hosts)
        self._plan = replace(self.plan, nodes=hosts[:nodes])
        self.proxy = replace(hosts[-1], settings={"proxy": {"workers": 1}}) if has_proxy else None
        self.network = Network({node.number: (node.mysql_port, node.http_port) for node in hosts})

    @property
    def entrances(self) -> list[int]:
        """Return the numbers of the nodes and of the standalone proxy."""
        return [*self.numbers, *([self.proxy.number] if self.proxy else [])]

    def node(self, number: int) -> NodePlan:
        return self.proxy if self.proxy and number == self.proxy.number else super().node(number)

    def network_namespace(self, node: NodePlan) -> Path:
        return self.network.namespace(node.number)

    @asynccontextmanager
    async def running_proxy(self) -> AsyncIterator[None]:
        """Run the standalone proxy during the block, which begins when it has reached all nodes."""
        proxy = self.proxy
        self.plan.write_node(proxy)
        proxy.log_path.touch()
        arguments = ["proxy", "--config", str(proxy.config_path)]
        process = ForkedCommand(arguments, proxy.log_path, self.network_namespace(proxy))
        try:
            await wait_following(process, proxy.log_path, len(self.numbers))
            yield
        finally:
            process.kill()
            process.wait()


def _with_open_http(node: NodePlan) -> NodePlan:
    api = {**node.settings.get("api", {}), "bind_address": f"0.0.0.0:{node.http_port}"}
    return replace(node, settings={**node.settings, "api": api})


@asynccontextmanager
async def network_cluster(
    nodes: int = 3,
    *,
    settings: Settings | None = None,
    node_settings: Mapping[int, Settings] | None = None,
    has_proxy: bool = False,
    opens_http: bool = False,
) -> AsyncIterator[NetworkCluster]:
    """Yield a cluster whose nodes all serve. Its files stay if the block fails."""
    cluster = NetworkCluster(nodes, settings, node_settings, has_proxy=has_proxy, opens_http=opens_http)
    with closing(cluster.network):
        try:
            await cluster.start()
            async with cluster.running_proxy() if has_proxy else nullcontext():
                yield cluster
        except BaseException as error:
            # A run of many rounds would otherwise tell it only at its end.
            print(f"failed: {error!r}")
            for number in cluster.entrances:
                print(f"--- node-{number}, {cluster.node(number).log_path}\n{cluster.log_tail(number, 40)}")
            raise
        finally:
            cluster.network.heal()
            await cluster.stop()
            gc.collect()
    assert_no_secret(cluster)
    cluster.remove_files()
