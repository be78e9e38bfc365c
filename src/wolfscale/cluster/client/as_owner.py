"""An operator's command runs statements on the leader's MariaDB as the node's own account, from any node.

The cluster secret authenticates a session to the leader's node, as it does for a proxy, and yields the
account's password. So anyone who can read a node's data directory can create the first account, and any
account that is indispensable.
"""

import math
from collections.abc import Awaitable, Callable, Sequence

import trio

from wolfscale.cluster.client.addresses import known_addresses
from wolfscale.cluster.client.leader_sessions import open_leader_sessions
from wolfscale.cluster.client.target import RETRY_SECONDS, is_transient
from wolfscale.cluster.identity import node_account, peer_dialer
from wolfscale.config import Config, find_secret
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, ServerError

WAIT_SECONDS = 30.0
"""An operator's command waits at most this long for a leader to be elected."""
NAME = "account"


async def run_on_leader(config: Config, work: Callable[[Connection], Awaitable[Sequence[str]]]) -> None:
    """Run the statements that `work` returns on the leader, under the leader's DDL-in-progress marker.

    After a change of leader all of them run again, so they must have the same result then.

    Args:
        config: a node's configuration, which supplies the cluster secret.
        work: the function that returns the statements; it may read on the leader first. It is not
            called again, since it would see what the first attempt has done.

    Raises:
        NoLeader: no node accepts writes now.
        ConnectionLost: the session was lost again and again.
        ServerError: the leader's MariaDB refused a statement.
    """
    secret = find_secret(config)
    account = node_account(config, secret)
    dialer = peer_dialer(config, secret, NAME)
    statements: Sequence[str] | None = None
    give_up = math.inf
    async with open_leader_sessions(dialer, known_addresses(config)) as sessions:
        while True:
            try:
                async with await sessions.connect(account, WAIT_SECONDS) as connection:
                    if statements is None:
                        statements = await work(connection)
                    async with sessions.marked(connection):
                        for statement in statements:
                            await connection.query(statement)
                break
            except (ConnectionLost, ServerError) as error:
                give_up = min(give_up, trio.current_time() + WAIT_SECONDS)
                if not is_transient(error) or trio.current_time() > give_up:
                    raise
            await trio.sleep(RETRY_SECONDS)
