"""A node's way into its cluster: bootstrap one, join one, and be known there under the right address."""

from collections.abc import Callable, Iterable

import msgspec
import trio

from wolfscale.node.errors import BootstrapRefused, JoinRefused, RpcError, SecretMismatch
from wolfscale.node.membership.admission import JOIN, JoinRequest, JoinResponse, Standing
from wolfscale.node.peers.rpc import RpcClient
from wolfscale.raft.types import NodeId

QUERY_TIMEOUT = 2.0
ASK_TIMEOUT = 35.0
"""Seconds for an answer of a peer: the leader makes two changes of the membership meanwhile."""

FIRST_RETRY, LAST_RETRY = 0.1, 2.0


async def question(rpc: RpcClient, address: str, request: JoinRequest) -> JoinResponse | RpcError:
    """Ask one node who is there; an error is returned, not raised."""
    try:
        payload = msgspec.msgpack.encode(msgspec.structs.replace(request, question=True))
        return _decode(await rpc.call(address, JOIN, payload, timeout=QUERY_TIMEOUT))
    except RpcError as error:
        return error


async def question_all(
    rpc: RpcClient, addresses: Iterable[str], request: JoinRequest
) -> dict[str, JoinResponse | RpcError]:
    """Ask several nodes at the same time who is there."""
    answers: dict[str, JoinResponse | RpcError] = {}

    async def ask(address: str) -> None:
        answers[address] = await question(rpc, address, request)

    async with trio.open_nursery() as nursery:
        for address in addresses:
            nursery.start_soon(ask, address)
    return answers


async def check_bootstrap(rpc: RpcClient, peers: Iterable[str], request: JoinRequest) -> None:
    """Make sure that no peer belongs to a cluster; peers that do not answer are not there yet.

    Raises:
        BootstrapRefused: one does, or is bootstrapping as well, or holds another secret.
    """
    for address, answer in (await question_all(rpc, peers, request)).items():
        if isinstance(answer, RpcError):
            if isinstance(answer.__cause__, SecretMismatch):
                raise BootstrapRefused(
                    f"the node at {address} runs with another cluster secret: a cluster lives there already. "
                    "To join it, copy its file cluster-secret here and start without --bootstrap; to begin "
                    "anew, take that address out of the peers"
                )
            continue
        if answer.id == request.id:
            continue
        if answer.standing is not Standing.EMPTY:
            raise BootstrapRefused(
                f"{answer.name} at {address} belongs to a living cluster that does not know this node: start "
                "without --bootstrap to join it"
            )
        if answer.bootstrapping:
            raise BootstrapRefused(
                f"{answer.name} at {address} is being bootstrapped as well: start one node only with "
                "--bootstrap"
            )


async def check_no_rival(
    rpc: RpcClient, peers: Iterable[str], request: JoinRequest, is_member: Callable[[NodeId], bool]
) -> None:
    """Make sure that no peer belongs to another cluster than this node, a lone founder.

    Args:
        rpc: calls other nodes.
        peers: the addresses of the configuration.
        request: who asks.
        is_member: whether a node is in this one's own cluster by now.

    Raises:
        BootstrapRefused: one does: this node must not go on.
    """
    for address, answer in (await question_all(rpc, peers, request)).items():
        # A peer may have joined this very node since it was asked. It has no members before this node has it
        # among its own, so that is looked up when the answers are there, not when the question went out.
        if isinstance(answer, RpcError) or answer.id == request.id or is_member(NodeId(answer.id)):
            continue
        if answer.standing not in {Standing.EMPTY, Standing.MEMBER}:
            raise BootstrapRefused(
                f"{answer.name} at {address} belongs to a living cluster that does not know this node, which "
                "was started with --bootstrap while its peers were down and founded a cluster of its own. To "
                "let it join, start it without --bootstrap and with an empty data directory; whatever was "
                "written to it alone is in that directory only"
            )


class Joiner:
    """Asks the cluster to take this node in, until it has.

    Args:
        rpc: calls other nodes.
        peers: the addresses of the configuration.
        patience: seconds for which a namesake that may be dying is waited for.
        on_progress: gets a line about what is being waited for.
        on_answer: gets each node's answer, and the address at which it was asked.
    """

    def __init__(
        self,
        *,
        rpc: RpcClient,
        peers: Iterable[str],
        patience: float,
        on_progress: Callable[[str], None],
        on_answer: Callable[[str, JoinResponse], None],
    ) -> None:
        self._rpc = rpc
        self._peers = tuple(peers)
        self._patience = patience
        self._on_progress = on_progress
        self._on_answer = on_answer

    async def join(self, request: JoinRequest, also: Iterable[str] = ()) -> JoinResponse:
        """Ask until the answer is final: a member, or removed.

        A checkpoint; may be cancelled and called again.

        Args:
            request: who asks.
            also: further addresses to ask.

        Raises:
            JoinRefused: a live member has the name, every peer holds another secret, or no peer is
                configured.
        """
        addresses = tuple(dict.fromkeys((*self._peers, *also)))
        if not addresses:
            raise JoinRefused(
                "this node belongs to no cluster and knows no peer: start it with --bootstrap to make a new "
                "cluster, or list the cluster's nodes under [cluster] peers"
            )
        delay = FIRST_RETRY
        give_up_at: float | None = None
        while True:
            failures: list[str] = []
            mismatches = 0
            for address in addresses:
                answer = await self._ask(address, request)
                if isinstance(answer, RpcError):
                    mismatches += isinstance(answer.__cause__, SecretMismatch)
                    failures.append(str(answer))
                elif answer.standing in {Standing.MEMBER, Standing.REMOVED}:
                    return answer
                elif answer.standing is Standing.NAME_TAKEN:
                    now = trio.current_time()
                    give_up_at = give_up_at or now + self._patience
                    if now >= give_up_at:
                        raise JoinRefused(answer.reason)
                    failures.append(answer.reason)
                else:
                    failures.append(_state_of(answer))
            if mismatches == len(addresses):
                raise JoinRefused(
                    f"this node's cluster secret is not that of {', '.join(addresses)}: copy the file "
                    "cluster-secret from the data directory of one of them"
                )
            self._on_progress("; ".join(failures))
            await trio.sleep(delay)
            delay = min(2 * delay, LAST_RETRY)

    async def _ask(self, address: str, request: JoinRequest) -> JoinResponse | RpcError:
        payload = msgspec.msgpack.encode(request)
        try:
            answer = await self._call(address, payload)
            if answer.standing is Standing.REDIRECT and answer.leader_address:
                answer = await self._call(answer.leader_address, payload)
            return answer
        except RpcError as error:
            return error

    async def _call(self, address: str, payload: bytes) -> JoinResponse:
        answer = _decode(await self._rpc.call(address, JOIN, payload, timeout=ASK_TIMEOUT))
        self._on_answer(address, answer)
        return answer


def _state_of(answer: JoinResponse) -> str:
    where = f"{answer.name} at {answer.address}"
    if answer.standing is Standing.EMPTY:
        return f"{where} belongs to no cluster either: start one node with --bootstrap"
    if answer.standing is Standing.ALIVE:
        return answer.reason
    return f"{where} knows no leader at the moment"


def _decode(payload: bytes) -> JoinResponse:
    try:
        return msgspec.msgpack.decode(payload, type=JoinResponse)
    except msgspec.MsgspecError as error:
        raise RpcError(f"the answer to a request to join makes no sense: {error}") from error
