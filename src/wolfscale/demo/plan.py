"""A plan gives each node of a cluster on one machine its name, directory, ports and configuration."""

import functools
import itertools
import os
import secrets
import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from wolfscale.config import toml_value
from wolfscale.demo.accounts import DATABASE

FIRST_FREE_PORT, FIRST_OUTGOING_PORT = 10_100, 32_768
"""The range of free ports begins above 10080, to which browsers refuse to connect."""
SHARES = 16
"""The range of free ports is divided into this many shares, and each process picks from one."""
LOOPBACK = "127.0.0.1"
MYSQL_PORT = 3307
HTTP_PORT = 8080
PEER_PORT = 7400

Settings = Mapping[str, Mapping[str, object]]
"""Settings are keys of wolfscale.toml by section, which override what the plan would write."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodePlan:
    """A node's plan gives its directory and ports; it always listens for clients on loopback.

    Attributes:
        number: the node's number, counted from 1.
        directory: the directory for the configuration, the log file and the data directory.
        peer_host: the address on which the node listens for the other nodes.
        settings: this node's own configuration keys, which override all others.
    """

    number: int
    directory: Path
    mysql_port: int
    http_port: int
    peer_port: int
    peer_host: str = LOOPBACK
    settings: Settings = field(default_factory=dict)

    @property
    def name(self) -> str:
        """Return the node's name, such as `node-1`."""
        return f"node-{self.number}"

    @property
    def data_dir(self) -> Path:
        """Return the node's data directory."""
        return self.directory / "data"

    @property
    def config_path(self) -> Path:
        """Return the path of the node's wolfscale.toml."""
        return self.directory / "wolfscale.toml"

    @property
    def log_path(self) -> Path:
        """Return the path of the file that receives the node's output."""
        return self.directory / "node.log"

    @property
    def endpoint(self) -> str:
        """Return the URL of the node's HTTP API."""
        return f"http://{LOOPBACK}:{self.http_port}"

    @property
    def peer_address(self) -> str:
        """Return the address at which the other nodes reach this node."""
        return f"{self.peer_host}:{self.peer_port}"


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterPlan:
    """A cluster's plan lists its nodes and the settings that they share.

    Attributes:
        directory: the cluster's directory, with a subdirectory for each node.
        nodes: the nodes' plans, ordered by number.
        settings: the configuration keys that override the defaults on all nodes.
    """

    directory: Path
    nodes: tuple[NodePlan, ...]
    settings: Settings = field(default_factory=dict)

    @classmethod
    def with_fixed_ports(
        cls,
        directory: Path,
        nodes: int = 3,
        *,
        mysql_port: int = MYSQL_PORT,
        http_port: int = HTTP_PORT,
        peer_port: int = PEER_PORT,
        settings: Settings | None = None,
    ) -> ClusterPlan:
        """Return a plan with predictable ports: node n gets each base port plus n - 1."""
        planned = tuple(
            NodePlan(
                number=offset + 1,
                directory=directory / f"node-{offset + 1}",
                mysql_port=mysql_port + offset,
                http_port=http_port + offset,
                peer_port=peer_port + offset,
            )
            for offset in range(nodes)
        )
        return cls(directory=directory, nodes=planned, settings=settings or {})

    @classmethod
    def with_free_ports(
        cls,
        directory: Path,
        nodes: int = 3,
        *,
        settings: Settings | None = None,
        node_settings: Mapping[int, Settings] | None = None,
    ) -> ClusterPlan:
        """Return a plan on currently free ports; `node_settings` holds overrides by node number."""
        ports = free_ports(3 * nodes)
        planned = tuple(
            NodePlan(
                number=number,
                directory=directory / f"node-{number}",
                mysql_port=ports.pop(),
                http_port=ports.pop(),
                peer_port=ports.pop(),
                settings=(node_settings or {}).get(number, {}),
            )
            for number in range(1, nodes + 1)
        )
        return cls(directory=directory, nodes=planned, settings=settings or {})

    @property
    def secret_path(self) -> Path:
        """Return the path of the file with the secret that all nodes share."""
        return self.directory / "cluster-secret"

    def write(self) -> None:
        """Write each node's configuration, and the shared secret unless it already exists."""
        self.directory.mkdir(parents=True, exist_ok=True)
        if not self.secret_path.exists():
            descriptor = os.open(self.secret_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
            with os.fdopen(descriptor, "w", encoding="ascii") as file:
                file.write(secrets.token_hex(32) + "\n")
        for node in self.nodes:
            self.write_node(node)

    def write_node(self, node: NodePlan) -> None:
        """Write one node's configuration."""
        node.directory.mkdir(parents=True, exist_ok=True)
        node.config_path.write_text(self.configuration(node), encoding="utf-8")

    def configuration(self, node: NodePlan) -> str:
        """Return the content of one node's wolfscale.toml."""
        sections: dict[str, dict[str, object]] = {
            "node": {"id": node.name, "bind_address": node.peer_address, "data_dir": str(node.data_dir)},
            "database": {"database": DATABASE},
            "cluster": {
                "peers": [other.peer_address for other in self.nodes if other.number != node.number],
                "secret_file": str(self.secret_path),
            },
            "proxy": {"bind_address": f"{LOOPBACK}:{node.mysql_port}"},
            "api": {"bind_address": f"{LOOPBACK}:{node.http_port}"},
        }
        for settings in (self.settings, node.settings):
            for section, keys in settings.items():
                sections.setdefault(section, {}).update(keys)
        if sections["node"].get("witness"):
            del sections["database"]  # a witness has no database, and refuses this section
        return _toml(sections)


def _toml(sections: Mapping[str, Mapping[str, object]]) -> str:
    """Format sections as TOML."""
    lines: list[str] = []
    for section, keys in sections.items():
        if keys:
            lines.append(f"[{section}]")
            lines += [f"{key} = {toml_value(value)}" for key, value in keys.items()]
            lines.append("")
    return "\n".join(lines)


def free_ports(count: int) -> list[int]:
    """Return `count` distinct ports of 127.0.0.1 on which nothing listens now.

    The ports lie below Linux's ephemeral range, which starts at 32768, because an outgoing connection could
    otherwise take a port before its node does. A port whose node has not started, or is down, still looks
    free. So each process has its own share of the range, and uses all of it before it repeats a port.
    """
    ports: set[int] = set()
    while len(ports) < count:
        port = next(_own_share())
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe, suppress(OSError):
            probe.bind((LOOPBACK, port))
            ports.add(port)
    return list(ports)


@functools.cache
def _own_share() -> Iterator[int]:
    """Claim a share by binding its first port until this process exits, and cycle through the other ports.

    If all shares are claimed, the process uses another's; the random order then makes collisions rare.
    """
    size = (FIRST_OUTGOING_PORT - FIRST_FREE_PORT) // SHARES
    chance = secrets.SystemRandom()
    for share in chance.sample(range(SHARES), SHARES):
        first = FIRST_FREE_PORT + share * size
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as claim, suppress(OSError):
            claim.bind((LOOPBACK, first))
            claim.detach()
            break
    return itertools.cycle(chance.sample(range(first + 1, first + size), size - 1))


def taken_ports(plan: ClusterPlan) -> Sequence[int]:
    """Return the ports of a plan on which another process already listens."""
    taken = []
    for node in plan.nodes:
        for port in (node.mysql_port, node.http_port, node.peer_port):
            with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                try:
                    probe.bind((LOOPBACK, port))
                except OSError:
                    taken.append(port)
    return taken
