"""Commands that call the members on their peer ports, with the cluster secret, share this helper."""

from collections.abc import Awaitable, Callable

from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cluster.client.addresses import own_address
from wolfscale.cluster.client.peer_client import with_peer_client
from wolfscale.cluster.sites.errors import ChangeFailed, SurveyFailed
from wolfscale.config import Config
from wolfscale.node.peers.rpc import RpcClient


def on_members[Result](config: Config, work: Callable[[RpcClient, str], Awaitable[Result]]) -> Result:
    """Run a coroutine function with an RPC client and the peer address of this machine's node.

    Raises:
        CommandError: that node does not respond, or a change of the voters has failed.
    """

    async def run(rpc: RpcClient) -> Result:
        try:
            return await work(rpc, own_address(config))
        except SurveyFailed as error:
            raise CommandError(
                str(error), exit_code=Exit.UNREACHABLE, next_step="start it, or wait until it has restarted"
            ) from error
        except ChangeFailed as error:
            raise CommandError(str(error), next_step=error.next_step) from error

    return with_peer_client(config, run)
