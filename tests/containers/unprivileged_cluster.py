"""This module has what the tests of three containers' nodes without an engine share."""

import os

import pytest

from tests.containers.unprivileged_nodes import UnprivilegedNode, wait_for
from tests.support.requirements import Requirement
from wolfscale.demo.plan import free_ports

MARKS = [
    pytest.mark.faults,
    pytest.mark.requires(Requirement.MOUNTS),
    pytest.mark.skipif(
        os.path.exists("/etc/wolfscale"), reason="this machine has a configuration of its own"
    ),
]


NAMES = ("node-1", "node-2", "node-3")


def variables() -> dict[str, dict[str, str]]:
    """What docker/compose.yaml gives its nodes, on ports of loopback."""
    ports = free_ports(9)
    peers = dict(zip(NAMES, ports[:3], strict=True))
    every = {
        "WOLFSCALE_CLUSTER_DIR": "/var/lib/wolfscale-cluster",
        "WOLFSCALE_DATABASE": "demo",
        "WOLFSCALE_USER": "app",
        "WOLFSCALE_PASSWORD": "secret",
        "WOLFSCALE_DATABASE_BUFFER_POOL_MB": "32",
    }
    return {
        name: {
            **every,
            "WOLFSCALE_NODE_ID": name,
            "WOLFSCALE_NODE_BIND_ADDRESS": f"127.0.0.1:{peers[name]}",
            "WOLFSCALE_PEERS": " ".join(
                f"127.0.0.1:{port}" for other, port in peers.items() if other != name
            ),
            "WOLFSCALE_PROXY_BIND_ADDRESS": f"127.0.0.1:{ports[3 + number]}",
            "WOLFSCALE_API_BIND_ADDRESS": f"127.0.0.1:{ports[6 + number]}",
            **({"WOLFSCALE_BOOTSTRAP": "true"} if number == 0 else {}),
        }
        for number, name in enumerate(NAMES)
    }


def wait_serving(nodes: list[UnprivilegedNode]) -> None:
    try:
        for node in nodes:
            wait_for(node.is_healthy, f"{node.name} to serve")
    except AssertionError:
        for node in nodes:
            print(f"--- {node.name}\n{node.log.read_text()[-3000:]}")
        raise
