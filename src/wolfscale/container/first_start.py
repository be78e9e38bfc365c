"""The node that `WOLFSCALE_BOOTSTRAP_NODE` names bootstraps only if every peer says that it has no cluster.

An empty volume does not show whether it is the first one or replaces a lost one. Only the peers know, and a
peer that does not respond may hold all of the data. The node therefore waits for them without a timeout.
"""

import sys
from functools import partial
from typing import Final

import trio

from wolfscale.cluster.client.peer_client import with_peer_client
from wolfscale.config import Config
from wolfscale.node.errors import RpcError
from wolfscale.node.membership.admission import JoinRequest, JoinResponse, Standing
from wolfscale.node.membership.identity import IDENTITY_FILE, load_or_create_identity
from wolfscale.node.membership.join import query_all
from wolfscale.node.peers.rpc import RpcClient

_RETRY_SECONDS: Final = 1.0


def is_cluster_new(config: Config) -> bool:
    """Wait until it is certain whether the node's cluster exists, and return True if it does not.

    Raises:
        WolfScaleError: the node's identity, the secret or the certificates cannot be used.
    """
    # A node has an identity from its first start on, but a number only once it is a member.
    was_started = (config.data_dir / IDENTITY_FILE).exists()
    if was_started and load_or_create_identity(config.data_dir, config.node.id).number:
        return False
    return with_peer_client(config, partial(_are_all_peers_empty, config))


async def _are_all_peers_empty(config: Config, rpc: RpcClient) -> bool:
    request = JoinRequest(id="", name=config.node.id, address="", number=0)
    reported: list[str] = []
    while True:
        responses = await query_all(rpc, config.cluster.peers, request)
        for response in responses.values():
            if isinstance(response, JoinResponse) and response.standing is not Standing.EMPTY:
                print(f"{response.name} belongs to a cluster, so this node joins it", file=sys.stderr)
                return False
        doubts = sorted(filter(None, (_doubt(peer, response) for peer, response in responses.items())))
        if not doubts:
            return True
        if doubts != reported:
            reported = doubts
            print(f"waiting for all peers, since one may have data: {'; '.join(doubts)}", file=sys.stderr)
        await trio.sleep(_RETRY_SECONDS)


def _doubt(peer: str, response: JoinResponse | RpcError) -> str:
    """Return why a response says nothing about the peer that was asked, or "" if it does."""
    if isinstance(response, RpcError):
        return str(response)
    # A cached DNS record can lead to another node, which has been given the peer's former IP address.
    if response.address != peer:
        return f"the node at {peer} advertises another address, {response.address}"
    return ""
