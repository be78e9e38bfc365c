"""An operator's command runs statements on the leader's MariaDB as the node's own account, from any node.

The cluster secret authenticates a session to the leader's node, as it does for a proxy, and yields the
account's password. So anyone who can read a node's data directory can create the first account, and any
account that is indispensable.
"""

from collections.abc import Awaitable, Callable, Sequence

import trio

from wolfscale.app.node.identity import node_account, peer_dialer
from wolfscale.app.standalone_proxy.followed_cluster import FollowedCluster
from wolfscale.config import Config, find_secret, parse_address
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.client import Connection
from wolfscale.mysql.proxy_protocol import build_local
from wolfscale.replication.mariadb.password_rules import query_unchecked

WAIT_SECONDS = 30.0
"""An operator's command waits at most this long for a leader to be elected."""
NAME = "account"


class NoLeader(WolfScaleError):
    """No node responds, or no node accepts writes."""


async def run_on_leader(config: Config, work: Callable[[Connection], Awaitable[Sequence[str]]]) -> None:
    """Run the statements that `work` returns on the leader, under the leader's DDL-in-progress marker.

    Args:
        config: a node's configuration, which supplies the cluster secret.
        work: the function that returns the statements; it may query the leader first.

    Raises:
        NoLeader: no node accepts writes now.
        ServerError: the leader's MariaDB refused a statement.
    """
    secret = find_secret(config)
    account = node_account(config, secret)
    dialer = peer_dialer(config, secret, NAME)
    cluster = FollowedCluster(dialer, known_addresses(config), quiet=True)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.watch)
        stream = await dialer.open_stream(await leader_address(cluster), "session", build_local())
        connection = await Connection.connect(user=account.user, password=account.password, stream=stream)
        async with connection:
            statements = await work(connection)
            connection_id, node = connection.connection_id, cluster.control
            await node.set_mark(connection_id)
            finished = False
            try:
                for statement in statements:
                    await query_unchecked(connection, statement)
                finished = True
            finally:
                with trio.CancelScope(shield=True, deadline=trio.current_time() + WAIT_SECONDS):
                    await node.clear_mark(connection_id, finished=finished)
        nursery.cancel_scope.cancel()


async def leader_address(cluster: FollowedCluster, seconds: float = WAIT_SECONDS) -> str:
    """Wait for a leader that accepts writes, and return its peer address.

    Raises:
        NoLeader: none has appeared in time.
    """
    with trio.move_on_after(seconds):
        while True:
            view = cluster.views.current
            if view.writable and view.leader_address is not None:
                return view.leader_address
            await cluster.views.changes.wait()
    raise NoLeader(
        f"no node took writes for {seconds:.0f} s: is this node running, and a majority of the others?"
    )


def known_addresses(config: Config) -> tuple[str, ...]:
    """Return the peer addresses in a node's configuration, beginning with the node's own."""
    return own_address(config), *config.cluster.peers


def own_address(config: Config) -> str:
    """Return the address at which a command reaches the peer port of this machine's node."""
    address = parse_address(config.node.bind_address)
    if not address.is_wildcard:
        return config.node.bind_address
    return f"[::1]:{address.port}" if address.host == "::" else f"127.0.0.1:{address.port}"
