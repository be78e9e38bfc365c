"""This module defines a node's options, and finds the address at which peers reach the node."""

import errno
import socket
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from wolfscale.node.membership.identity import ClusterSecret
from wolfscale.node.peers.dialer import format_address, parse_address
from wolfscale.node.peers.tls import CertificateFiles
from wolfscale.raft.types import Suffrage

TICKS_PER_HEARTBEAT = 5
"""A heartbeat interval has this many Raft ticks, which is fine enough for election timing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeOptions:
    """A node starts with these options.

    Attributes:
        name: the node's name, which is unique in the cluster.
        data_dir: the existing directory that holds the node's identity.
        bind_address: the `host:port` of the peer port; port 0 picks any free port.
        secret: the cluster secret, with which the node authenticates to its peers.
        advertise_address: the address at which peers reach the node; None derives it from `bind_address`.
        follows_machine: True if the advertised address is one that the machine had at startup and may lose.
        peers: the addresses of other nodes, through which the node finds its cluster.
        bootstrap: True to create a new single-node cluster if the node has no state yet.
        suffrage: the node's suffrage after its promotion, voter or witness.
        heartbeat_interval: the seconds between the leader's heartbeats.
        election_timeout: the seconds without a leader before an election starts.
        join_patience: the seconds that a joining node waits for a member with the same name to go away.
        certificates: the operator's certificates, which replace those derived from the secret.
    """

    name: str
    data_dir: Path
    bind_address: str
    secret: ClusterSecret
    advertise_address: str | None = None
    follows_machine: bool = False
    peers: tuple[str, ...] = ()
    bootstrap: bool = False
    suffrage: Suffrage = Suffrage.VOTER
    heartbeat_interval: float = 0.5
    election_timeout: float = 2.0
    join_patience: float = 20.0
    certificates: CertificateFiles | None = None

    @property
    def tick_interval(self) -> float:
        """Return the number of seconds between two Raft ticks."""
        return self.heartbeat_interval / TICKS_PER_HEARTBEAT

    @property
    def election_ticks(self) -> int:
        """Return the election timeout in ticks."""
        return max(TICKS_PER_HEARTBEAT + 1, round(self.election_timeout / self.tick_interval))


def advertised_address(bound: str, peers: Iterable[str]) -> str:
    """Return the address at which peers reach a bound port.

    For a wildcard address, the result uses this host's source address on the route to the peers.
    """
    host, port = parse_address(bound)
    if host not in {"0.0.0.0", "::"}:
        return bound
    for peer in peers:
        try:
            for family, _, _, _, target in socket.getaddrinfo(*parse_address(peer), type=socket.SOCK_DGRAM):
                with socket.socket(family, socket.SOCK_DGRAM) as probe:
                    probe.connect(target)  # sends nothing, and only selects the source address
                    return format_address(probe.getsockname()[0], port)
        except OSError, ValueError:
            continue
    return format_address("127.0.0.1", port)


def address_after_move(address: str, peer: str) -> str | None:
    """Return this host's new address if it has lost `address`; None if not, or if `peer` has no route.

    Args:
        address: the `host:port` under which the peers know this node.
        peer: the address of the peer that is dialed next.
    """
    host, port = parse_address(address)
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind((host, 0))
    except OSError as error:
        if error.errno == errno.EADDRNOTAVAIL:
            moved = advertised_address(f"0.0.0.0:{port}", [peer])
            return None if moved.startswith("127.") else moved
    return None
