"""A node uses these RPCs to check that it may bootstrap, to join a cluster and to report a new address."""

from collections.abc import Callable, Iterable

import msgspec
import trio

from wolfscale.node.errors import BootstrapRefused, JoinRefused, RpcError, SecretMismatch
from wolfscale.node.membership.admission import JOIN, JoinRequest, JoinResponse, Standing
from wolfscale.node.peers.rpc import RpcClient
from wolfscale.raft.types import NodeId

QUERY_TIMEOUT = 2.0
ASK_TIMEOUT = 35.0
"""A join request times out after this many seconds, in which the leader may change the membership twice."""

FIRST_RETRY, LAST_RETRY = 0.1, 2.0


async def query_node(rpc: RpcClient, address: str, request: JoinRequest) -> JoinResponse | RpcError:
    """Query one node's identity and cluster status; return an RPC error instead of raising it."""
    try:
        payload = msgspec.msgpack.encode(msgspec.structs.replace(request, question=True))
        return _decode(await rpc.call(address, JOIN, payload, timeout=QUERY_TIMEOUT), request)
    except RpcError as error:
        return error


async def query_all(
    rpc: RpcClient, addresses: Iterable[str], request: JoinRequest
) -> dict[str, JoinResponse | RpcError]:
    """Query the identity and cluster status of several nodes concurrently."""
    responses: dict[str, JoinResponse | RpcError] = {}

    async def ask(address: str) -> None:
        responses[address] = await query_node(rpc, address, request)

    async with trio.open_nursery() as nursery:
        for address in addresses:
            nursery.start_soon(ask, address)
    return responses


async def check_bootstrap(rpc: RpcClient, peers: Iterable[str], request: JoinRequest) -> None:
    """Check that no peer belongs to a cluster; a peer that does not respond counts as not started yet.

    Raises:
        BootstrapRefused: a peer belongs to a cluster, is bootstrapping too, or holds another secret.
    """
    for address, response in (await query_all(rpc, peers, request)).items():
        if isinstance(response, RpcError):
            if isinstance(response.__cause__, SecretMismatch):
                raise BootstrapRefused(
                    f"the node at {address} runs with another cluster secret: it already belongs to a "
                    "cluster. To join it, copy its file cluster-secret here and start without --bootstrap; "
                    "to create a new cluster, remove that address from the peers"
                )
            continue
        if response.id == request.id:
            continue
        if response.standing is not Standing.EMPTY:
            raise BootstrapRefused(
                f"{response.name} at {address} belongs to a running cluster that does not know this node: "
                "start without --bootstrap to join it"
            )
        if response.bootstrapping:
            raise BootstrapRefused(
                f"{response.name} at {address} is being bootstrapped as well: start one node only with "
                "--bootstrap"
            )


async def check_no_rival(
    rpc: RpcClient, peers: Iterable[str], request: JoinRequest, is_member: Callable[[NodeId], bool]
) -> None:
    """Check that no peer belongs to a cluster other than the one that this node has bootstrapped.

    Args:
        rpc: the client for RPCs to other nodes.
        peers: the peer addresses from the configuration.
        request: the request that identifies this node.
        is_member: a function that returns whether a node is currently a member of this node's cluster.

    Raises:
        BootstrapRefused: a peer belongs to another cluster, so this node must stop.
    """
    for address, response in (await query_all(rpc, peers, request)).items():
        # A peer may have joined this node since the query was sent. The peer has no membership before this
        # node lists it, so `is_member` is checked after the responses arrive, not before the query.
        if isinstance(response, RpcError) or response.id == request.id or is_member(NodeId(response.id)):
            continue
        if response.standing not in {Standing.EMPTY, Standing.MEMBER}:
            raise BootstrapRefused(
                f"{response.name} at {address} belongs to a running cluster that does not know this node, "
                "which was started with --bootstrap while its peers were down and created a cluster of its "
                "own. To let it join, start it without --bootstrap and with an empty data directory; "
                "whatever was written to it alone is in that directory only"
            )


class Joiner:
    """A joiner sends join requests to the cluster until this node is admitted.

    Args:
        rpc: the client for RPCs to other nodes.
        peers: the peer addresses from the configuration.
        name_taken_timeout: the seconds to wait for a member with the same name to go away.
        on_progress: a callback that receives a line about what the join is waiting for.
        on_response: a callback that receives the address of each node asked, and its response.
    """

    def __init__(
        self,
        *,
        rpc: RpcClient,
        peers: Iterable[str],
        name_taken_timeout: float,
        on_progress: Callable[[str], None],
        on_response: Callable[[str, JoinResponse], None],
    ) -> None:
        self._rpc = rpc
        self._peers = tuple(peers)
        self._name_taken_timeout = name_taken_timeout
        self._on_progress = on_progress
        self._on_response = on_response

    async def join(self, request: JoinRequest, also: Iterable[str] = ()) -> JoinResponse:
        """Repeat the join request until the response is final: this node is a member, or was removed.

        This is a trio checkpoint; it may be cancelled and called again.

        Args:
            request: the request that identifies this node.
            also: further addresses to ask.

        Raises:
            JoinRefused: a live member has the name, every peer holds another secret, or no peer is
                configured.
        """
        addresses = tuple(dict.fromkeys((*self._peers, *also)))
        if not addresses:
            raise JoinRefused(
                "this node belongs to no cluster and knows no peer: if it had data, mount its disk. "
                "Otherwise list the cluster's nodes under [cluster] peers, or start it with --bootstrap to "
                "make a new cluster"
            )
        delay = FIRST_RETRY
        give_up_at: float | None = None
        while True:
            failures: list[str] = []
            mismatches = 0
            for address in addresses:
                response = await self._ask(address, request)
                if isinstance(response, RpcError):
                    mismatches += isinstance(response.__cause__, SecretMismatch)
                    failures.append(str(response))
                elif response.standing in {Standing.MEMBER, Standing.REMOVED}:
                    return response
                elif response.standing is Standing.NAME_TAKEN:
                    now = trio.current_time()
                    give_up_at = give_up_at or now + self._name_taken_timeout
                    if now >= give_up_at:
                        raise JoinRefused(response.reason)
                    failures.append(response.reason)
                else:
                    failures.append(_state_of(response))
            if mismatches == len(addresses):
                raise JoinRefused(
                    f"this node's cluster secret is not that of {', '.join(addresses)}: copy the file "
                    "cluster-secret from the data directory of one of them"
                )
            self._on_progress("; ".join(failures))
            await trio.sleep(delay)
            delay = min(2 * delay, LAST_RETRY)

    async def _ask(self, address: str, request: JoinRequest) -> JoinResponse | RpcError:
        try:
            response = await self._call(address, request)
            if response.standing is Standing.REDIRECT and response.leader_address:
                response = await self._call(response.leader_address, request)
            return response
        except RpcError as error:
            return error

    async def _call(self, address: str, request: JoinRequest) -> JoinResponse:
        payload = msgspec.msgpack.encode(request)
        response = _decode(await self._rpc.call(address, JOIN, payload, timeout=ASK_TIMEOUT), request)
        self._on_response(address, response)
        return response


def _state_of(response: JoinResponse) -> str:
    where = f"{response.name} at {response.address}"
    if response.standing is Standing.EMPTY:
        # Members whose disks are missing look the same, and a bootstrap would make a second cluster.
        return (
            f"{where} has an empty data directory too: if the nodes had data, mount their disks, and "
            "otherwise make the cluster as in docs/install.md"
        )
    if response.standing is Standing.ALIVE:
        return response.reason
    return f"{where} knows no leader at the moment"


def _decode(payload: bytes, request: JoinRequest) -> JoinResponse:
    try:
        response = msgspec.msgpack.decode(payload, type=JoinResponse)
    except msgspec.MsgspecError as error:
        raise RpcError(f"the response to a request to join is invalid: {error}") from error
    if response.standing is Standing.REMOVED and response.takeover_term < request.takeover_term:
        # The old cluster has removed the survivor that had this number.
        reason = f"{response.name} at {response.address} was left out of this cluster's takeover"
        return msgspec.structs.replace(response, standing=Standing.ALIVE, reason=reason)
    return response
