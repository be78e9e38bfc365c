"""A first node asks its peers whether a cluster lives already, while they are joining its own."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest
import trio

from tests.node.node_cluster import Cluster, Running, cluster, committed_everywhere, propose
from wolfscale.cluster.bootstrap import creates_first_data
from wolfscale.demo.plan import free_ports
from wolfscale.node import BootstrapRefused
from wolfscale.node.membership.admission import JOIN, JoinRequest, JoinResponse, Standing
from wolfscale.node.membership.identity import load_or_create_identity, save_identity
from wolfscale.node.node import Node
from wolfscale.raft.types import Suffrage

Handler = Callable[[bytes], Awaitable[bytes]]


def responding(change: Callable[[Node, Handler, bytes], Awaitable[bytes]]) -> Callable[[Node], None]:
    """Let a node respond to a first node's query in another way, once that has bootstrapped."""

    def prepare(node: Node) -> None:
        handlers = node._rpc_server._handlers
        original = handlers[JOIN]

        async def respond(payload: bytes) -> bytes:
            request = msgspec.msgpack.decode(payload, type=JoinRequest)
            if not (request.question and request.number):
                return await original(payload)
            return await change(node, original, payload)

        handlers[JOIN] = respond

    return prepare


@pytest.mark.parametrize("version", ["this", "the first"])
async def test_first_node_whose_peers_join_it_while_it_asks_them_goes_on(
    tmp_path: Path, version: str
) -> None:
    responses: list[str] = []

    async def respond_as_member(node: Node, original: Handler, payload: bytes) -> bytes:
        await node.wait_member()
        response = msgspec.msgpack.decode(await original(payload), type=JoinResponse)
        if version == "the first":
            response = msgspec.structs.replace(response, standing=Standing.ALIVE, reason="")
        responses.append(response.name)
        return msgspec.msgpack.encode(response)

    async with cluster(tmp_path) as nodes:
        first_node = f"127.0.0.1:{free_ports(1)[0]}"
        joiners = [
            await nodes.start(name, peers=[first_node], prepare=responding(respond_as_member))
            for name in ("node-2", "node-3", "node-4")
        ]
        one = await nodes.start("node-1", bootstrap=True, bind_address=first_node, election_timeout=3.0)
        for joiner in joiners:
            await joiner.node.become_voter()
        await committed_everywhere(nodes.running, await propose(one, b"1"))
        assert one.error is None
        assert responses


async def found_beside_sleeping_cluster(nodes: Cluster, prepare: Callable[[Node], None]) -> list[Running]:
    """Found a second cluster while the first one is down, then start two of its three members.

    Returns:
        Those two, and the first node.
    """
    old = list(await nodes.grow(3))
    for one in old:
        await one.stop()
    first_node = await nodes.start("founder", bootstrap=True, peers=[one.node.address for one in old])
    await nodes.leader(among=[first_node])
    for one in old:
        nodes.running.remove(one)
    back = [
        await nodes.start(
            one.node.name,
            bind_address=one.node.address,
            peers=[first_node.node.address, *(other.node.address for other in old if other is not one)],
            prepare=prepare,
        )
        for one in old[:2]
    ]
    return [*back, first_node]


async def test_lone_first_node_that_takes_in_a_node_while_it_asks_ends_for_the_living_cluster(
    tmp_path: Path,
) -> None:
    taken_in = trio.Event()

    async def respond_late(node: Node, original: Handler, payload: bytes) -> bytes:
        await taken_in.wait()
        return await original(payload)

    async with cluster(tmp_path) as nodes:
        *living, first_node = await found_beside_sleeping_cluster(nodes, responding(respond_late))
        newcomer = await nodes.start("node-4", peers=[first_node.node.address])
        await newcomer.node.wait_member()
        taken_in.set()
        await first_node.stopped()
        assert isinstance(first_node.error, BootstrapRefused)
        await committed_everywhere(living, await propose(await nodes.leader(among=living), b"1"))


@pytest.mark.parametrize("number_on_disk", [True, False])
async def test_lone_first_node_leaves_members_of_the_living_cluster_alone(
    tmp_path: Path, number_on_disk: bool
) -> None:
    async def say_nothing(node: Node, original: Handler, payload: bytes) -> bytes:
        await trio.sleep_forever()
        raise AssertionError

    async with cluster(tmp_path) as nodes:
        one, _, first_node = await found_beside_sleeping_cluster(nodes, responding(say_nothing))
        if not number_on_disk:
            identity = load_or_create_identity(tmp_path / "node-3", "node-3")
            save_identity(tmp_path / "node-3", replace(identity, number=0))
        # At another address it asks whom it finds to be taken in again, the first node first.
        moved = await nodes.start("node-3", peers=[first_node.node.address, one.node.address])
        await one.node.role_changes.wait_until(
            lambda: one.node.membership.get(moved.node.id).address == moved.node.address  # type: ignore[union-attr]
        )
        assert not moved.node.removed
        assert len(first_node.node.membership.members) == 1


async def test_last_member_that_starts_beside_a_removed_one_goes_on(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True)
        removed = await nodes.start("node-2")
        await removed.node.become_voter()
        await one.node.remove_member(removed.node.id)
        await one.stop()
        last = await nodes.start("node-1", bind_address=one.node.address, peers=[removed.node.address])
        newcomer = await nodes.start("node-3", peers=[last.node.address])
        await newcomer.node.become_voter()
        await committed_everywhere([last, newcomer], await propose(last, b"1"))
        assert last.error is None


async def test_first_node_creates_the_data_although_others_have_joined_before(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        first = await nodes.start("node-1", bootstrap=True)
        assert creates_first_data(first.node)
        learner = await nodes.start("node-2")
        await learner.node.wait_member()
        witness = await nodes.start("witness", suffrage=Suffrage.WITNESS)
        await witness.node.become_voter()
        assert [creates_first_data(one.node) for one in (first, learner, witness)] == [True, False, False]
        await propose(first, b"1")
        assert not creates_first_data(first.node)
