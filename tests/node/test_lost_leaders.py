"""Calls and links to a leader that no longer responds, although no connection is reset."""

import socket
from pathlib import Path

import pytest
import trio

from tests.node.node_cluster import TIMEOUT, cluster
from tests.support.lost_packets import lose_packets
from tests.support.waiting import until
from wolfscale.host.net import shared_link
from wolfscale.host.net.dead_peers import is_unresponsive
from wolfscale.host.net.reactor import EventLoop
from wolfscale.host.net.shared_link import SharedLink
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.node import RpcUncertain
from wolfscale.node.node import Node
from wolfscale.node.peers import rpc
from wolfscale.node.peers.leader_calls import AtTermEnd

FOREVER = 100 * TIMEOUT


async def test_calls_without_a_response_end_with_the_leaders_term_as_their_callers_chose(
    tmp_path: Path,
) -> None:
    arrived, released = trio.Semaphore(0), trio.Event()
    responded: list[tuple[str, bytes]] = []

    def respond_on(node: Node) -> None:
        async def who(payload: bytes) -> bytes:
            if node is old.node:
                arrived.release()
                await released.wait()
            responded.append((node.name, payload))
            return node.name.encode()

        node.handle_rpc("who", who)

    async def call(choice: AtTermEnd) -> bytes:
        return await caller.node.call(None, "who", choice.name.encode(), timeout=FOREVER, at_term_end=choice)

    async def fails() -> None:
        with pytest.raises(RpcUncertain):
            await call(AtTermEnd.FAIL)

    async def has_response(choice: AtTermEnd, by: Node) -> None:
        assert await call(choice) == by.name.encode()

    async with cluster(tmp_path) as nodes:
        await nodes.grow(3)
        old = await nodes.leader()
        successor, caller = (one for one in nodes.running if one is not old)
        for one in nodes.running:
            respond_on(one.node)
        async with trio.open_nursery() as waiting:
            waiting.start_soon(has_response, AtTermEnd.WAIT, old.node)
            async with trio.open_nursery() as ending:
                ending.start_soon(fails)
                ending.start_soon(has_response, AtTermEnd.REPEAT, successor.node)
                for _ in AtTermEnd:
                    await arrived.acquire()
                old.node.transfer_leadership(successor.node.id)
            assert responded == [(successor.node.name, b"REPEAT")]
            released.set()


async def test_call_takes_a_new_stream_when_nothing_is_acknowledged_on_the_old_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def echo(payload: bytes) -> bytes:
        return payload

    monkeypatch.setattr(rpc, "STALLED_MS", 0)
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True, prepare=lambda node: node.handle_rpc("echo", echo))
        two = await nodes.start("node-2")
        address = one.node.address
        await two.node.become_voter()
        await two.node.call(address, "echo")
        stalled = two.node._rpc._channels[address].calls.stream.transport_stream.socket
        lose_packets(stalled)
        with pytest.raises(RpcUncertain):
            await two.node.call(address, "echo", timeout=0.05)
        await until(lambda: is_unresponsive(stalled, 0))
        assert await two.node.call(address, "echo", b"anew", timeout=FOREVER) == b"anew"


async def test_idle_link_outlasts_a_peer_that_does_not_read_and_ends_when_its_machine_is_lost(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(shared_link, "POLL_SECONDS", 0.01)
    monkeypatch.setattr(shared_link, "IDLE_MS", 10)
    monkeypatch.setattr(shared_link, "MIN_UNRESPONSIVE_SECONDS", 0.0)
    with socket.create_server(("127.0.0.1", 0)) as server:
        near = NonblockingStream(socket.create_connection(server.getsockname()))
        far, _ = server.accept()
    loop = EventLoop()
    with far, trio.fail_after(TIMEOUT):
        async with near, trio.open_nursery() as nursery:
            await nursery.start(loop.run)
            link = SharedLink(loop, near)
            nursery.start_soon(link.close_when_unresponsive, 0.1)
            await trio.lowlevel.wait_readable(far)
            probe = len(far.recv(15, socket.MSG_PEEK))
            await until(lambda: len(far.recv(4096, socket.MSG_PEEK)) >= 20 * probe)
            assert not link.ended.is_set()
            lose_packets(far)
            await link.ended.wait()
            nursery.cancel_scope.cancel()
