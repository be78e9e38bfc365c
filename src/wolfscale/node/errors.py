"""These errors report failures of a node, of its links and of its RPCs."""

from pathlib import Path

from wolfscale.errors import InvariantError, WolfScaleError, first_leaf


class NodeError(WolfScaleError):
    """All errors of the node package derive from this class."""


class IdentityError(NodeError):
    """The file that holds this node's identity cannot be used."""

    def __init__(self, path: Path, reason: str) -> None:
        super().__init__(f"{path}: {reason}")
        self.path = path
        self.reason = reason


class LinkError(NodeError):
    """A stream to another node could not be opened; `address` names the node and `reason` the cause."""

    def __init__(self, address: str, reason: str) -> None:
        super().__init__(f"{address}: {reason}")
        self.address = address
        self.reason = reason


class Unreachable(LinkError):
    """No node responded at the address in time."""


class SecretMismatch(LinkError):
    """The node at the address has a different cluster secret."""


class StreamRefused(LinkError):
    """The node at the address has the cluster secret, but refused this stream."""


class RpcError(NodeError):
    """An RPC to another node failed; the subclass says whether the RPC may have been executed."""


class RpcUnavailable(RpcError):
    """The RPC was certainly not executed, because no node could be reached in time."""


class RpcUncertain(RpcError):
    """The RPC was sent but got no response, so it may have been executed."""


class RpcFailed(RpcError):
    """The RPC's handler raised an error on the called node.

    Attributes:
        name: the RPC's name.
        kind: the class name of the error that the handler raised.
    """

    def __init__(self, name: str, kind: str, message: str) -> None:
        super().__init__(f"{name}: {message}" if message else f"{name}: {kind}")
        self.name = name
        self.kind = kind


class JoinRefused(NodeError):
    """The cluster refuses this node as a member; the message gives the cause and the remedy."""


class BootstrapRefused(NodeError):
    """Bootstrapping was refused, because it would create a second cluster beside a running one."""


class NodeStopped(NodeError):
    """The node has stopped or is stopping; the message says why."""


def only_error(group: BaseExceptionGroup[BaseException]) -> Exception | None:
    """Return the error that stopped a node, or None if the group holds an unexpected exception.

    The expected exceptions are `WolfScaleError` and `OSError`.
    """
    ours, others = group.split((WolfScaleError, OSError))
    if ours is None or others is not None:
        return None
    error = first_leaf(ours)
    if isinstance(error, InvariantError):
        return NodeStopped(f"the node stopped: {error}")
    return error if isinstance(error, Exception) else None
