"""A process that is no node, such as a command, uses this client to call the cluster's nodes."""

from collections.abc import Awaitable, Callable

import trio

from wolfscale.cluster.identity import peer_dialer
from wolfscale.config import Config, find_secret
from wolfscale.node.peers.rpc import RpcClient


def with_peer_client[Result](config: Config, work: Callable[[RpcClient], Awaitable[Result]]) -> Result:
    """Run a coroutine function with an RPC client that has the configuration's credentials.

    Raises:
        WolfScaleError: the secret or the certificates cannot be used.
    """
    rpc = RpcClient(peer_dialer(config, find_secret(config), config.node.id))

    async def run() -> Result:
        async with trio.open_nursery() as nursery:
            await nursery.start(rpc.run)
            result = await work(rpc)
            nursery.cancel_scope.cancel()
        return result

    return trio.run(run)
