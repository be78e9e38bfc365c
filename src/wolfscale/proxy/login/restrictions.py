"""These rules keep the node's account out of the proxy, and restrict some sessions to the leader."""

from wolfscale.mysql.error_numbers import Errno
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.accounts import Authenticated, AuthResponse
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.errors import ProxyError


def refuse_node_account(backends: Backends, user: str) -> None:
    """Refuse a client's login to the node's own MariaDB account.

    Raises:
        ProxyError: the user name is that of the node's account.
    """
    account = backends.views.current.node_account
    if account and user == account:
        raise ProxyError(
            Errno.ACCESS_DENIED_ERROR,
            "28000",
            f"Access denied for user '{account}': it is the node's own account, used on its socket only",
            fatal=True,
        )


def leader_only(proven: Authenticated, auth_response: AuthResponse, connection: BackendConnection) -> str:
    """Return why a session that has just logged in must run on the leader alone, or "" if it need not."""
    if proven.reopens or not connection.leader:
        return ""
    return f"the proxy cannot repeat a login by {auth_response.plugin} on another server"
