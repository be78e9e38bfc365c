"""This package runs one cluster member by connecting the Raft core to a disk and to its peers.

The package makes entries durable and committed, manages the membership, and authenticates and carries the
traffic between nodes. It does not interpret entries, and knows nothing of databases or clients. The
application creates a `Node` over an open storage, registers handlers for streams and RPCs, and runs the node.
"""

from wolfscale.node.errors import (
    BootstrapRefused,
    IdentityError,
    JoinRefused,
    LinkError,
    NodeError,
    NodeStopped,
    RpcError,
    RpcFailed,
    RpcUnavailable,
    RpcUncertain,
    SecretMismatch,
    StreamRefused,
    Unreachable,
)
from wolfscale.node.log import CommittedLog
from wolfscale.node.membership.identity import ClusterSecret
from wolfscale.node.node import Node
from wolfscale.node.options import NodeOptions
from wolfscale.node.peers.dialer import Dialer, parse_address
from wolfscale.node.peers.tls import CertificateFiles, Credentials
from wolfscale.node.status import MemberStatus, NodeStatus, Notice
from wolfscale.node.storage.raft_storage import RaftStorage

__all__ = [
    "BootstrapRefused",
    "CertificateFiles",
    "ClusterSecret",
    "CommittedLog",
    "Credentials",
    "Dialer",
    "IdentityError",
    "JoinRefused",
    "LinkError",
    "MemberStatus",
    "Node",
    "NodeError",
    "NodeOptions",
    "NodeStatus",
    "NodeStopped",
    "Notice",
    "RaftStorage",
    "RpcError",
    "RpcFailed",
    "RpcUnavailable",
    "RpcUncertain",
    "SecretMismatch",
    "StreamRefused",
    "Unreachable",
    "parse_address",
]
