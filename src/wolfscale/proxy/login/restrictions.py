"""Who may not log in through the proxy, and whose session runs on the leader alone."""

from wolfscale.mysql.error_numbers import Errno
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.accounts import Authenticated, AuthResponse
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.errors import ProxyError


def refuse_node_account(backends: Backends, user: str) -> None:
    """The node's own account is for the node.

    Raises:
        ProxyError: it is asked for.
    """
    account = backends.views.current.node_account
    if account and user == account:
        raise ProxyError(
            Errno.ACCESS_DENIED_ERROR,
            "28000",
            f"Access denied for user '{account}': it is the node's own account, used on its socket only",
            fatal=True,
        )


def leader_only(proven: Authenticated, proof: AuthResponse, connection: BackendConnection) -> str:
    """Why a session that has just logged in runs on the leader alone; empty: it does not."""
    if proven.reopens or not connection.leader:
        return ""
    return f"the login by {proof.plugin} holds for one connection"
