"""Nodes with one set of variables, as an orchestrator starts them, bootstrap once and can be scaled down."""

import json
from collections.abc import Iterator

import pytest

from tests.containers.unprivileged_cluster import MARKS, variables, wait_serving
from tests.containers.unprivileged_nodes import Machine, UnprivilegedNode, wait_for

pytestmark = MARKS

BOOTSTRAPPED = "made a new cluster"
WAITING = "waiting for all peers"
SCALE_DOWN = ("-m", "wolfscale.container.scale_down")


def orchestrated_variables() -> dict[str, dict[str, str]]:
    by_name = variables()
    peers = " ".join(given["WOLFSCALE_NODE_BIND_ADDRESS"] for given in by_name.values())
    for given in by_name.values():
        del given["WOLFSCALE_CLUSTER_DIR"]
        given.pop("WOLFSCALE_BOOTSTRAP", None)
        given |= {
            "WOLFSCALE_BOOTSTRAP_NODE": "node-1",
            "WOLFSCALE_PEERS": peers,
            "WOLFSCALE_NODE_ADVERTISE_ADDRESS": given["WOLFSCALE_NODE_BIND_ADDRESS"],
            "WOLFSCALE_SECRET": "the secret of this test",
        }
    return by_name


@pytest.fixture
def given() -> dict[str, dict[str, str]]:
    return orchestrated_variables()


@pytest.fixture
def nodes(given: dict[str, dict[str, str]]) -> Iterator[list[UnprivilegedNode]]:
    machine = Machine()
    found = [UnprivilegedNode(machine, name, own) for name, own in given.items()]
    yield found
    for node in found:
        node.end()
    machine.remove()


def start_until(node: UnprivilegedNode, line: str) -> None:
    """Start a node with an empty log, and wait for a line in it."""
    node.log.write_text("")
    node.start()
    wait_for(lambda: line in node.log.read_text(), f"{node.name} to log {line!r}")


def start_cluster(nodes: list[UnprivilegedNode]) -> None:
    for node in nodes:
        node.start()
    wait_serving(nodes)


def test_bootstrap_node_that_lost_its_volume_waits_for_its_peers(nodes: list[UnprivilegedNode]) -> None:
    first, second, third = nodes
    start_cluster(nodes)
    first.query("CREATE TABLE demo.t (a INT PRIMARY KEY)")
    first.query("INSERT INTO demo.t VALUES (1)")
    for node in reversed(nodes):
        node.stop()
    first.wipe()
    start_until(first, WAITING)

    # One peer is no majority, so the node gets an identity but does not become a member.
    second.start()
    wait_for(lambda: "joining the cluster" in first.log.read_text(), "node-1 to ask for admission")
    first.stop()
    second.stop()
    start_until(first, WAITING)

    start_cluster([second, third])
    wait_serving(nodes)
    assert first.query("SELECT a FROM demo.t") == ((1,),)
    assert BOOTSTRAPPED not in first.log.read_text()


def test_bootstrap_node_with_an_empty_majority_waits_for_the_last_peer(
    nodes: list[UnprivilegedNode], given: dict[str, dict[str, str]]
) -> None:
    first, second, _ = nodes
    start_until(second, "joining the cluster")
    start_until(first, WAITING)
    first.stop()

    address = given["node-2"]["WOLFSCALE_NODE_BIND_ADDRESS"]
    given["node-1"]["WOLFSCALE_PEERS"] = f"{address} {address.replace('127.0.0.1', 'localhost')}"
    start_until(first, "advertises another address")


def test_scale_down_removes_members_only_while_a_majority_remains(nodes: list[UnprivilegedNode]) -> None:
    first, second, third = nodes
    start_cluster(nodes)
    third.stop()
    refused = first.execute(*SCALE_DOWN, "--if-reachable", "node-2")
    assert refused.returncode == 1
    assert "could not accept writes" in refused.stderr

    done = first.execute(*SCALE_DOWN, "node-4", "node-3")
    assert done.returncode == 0, done.stderr
    status = json.loads(first.execute("-m", "wolfscale", "status", "--json").stdout)
    assert sorted(member["name"] for member in status["members"]) == ["node-1", "node-2"]

    second.stop()
    assert first.execute(*SCALE_DOWN, "node-4").returncode == 1
    assert first.execute(*SCALE_DOWN, "--if-reachable", "node-4").returncode == 0
