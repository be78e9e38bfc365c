"""Connections for sessions, which a node passes on to its workers: they alone, and none is lost."""

import os
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from tests.node.node_cluster import SECRET, TIMEOUT, Cluster, Running, cluster
from tests.support.waiting import until
from wolfscale.cluster.links.descriptor_passing import DescriptorPassing
from wolfscale.cluster.links.peer_sessions import serve_passed_on
from wolfscale.node import Credentials, Dialer, Node
from wolfscale.node.peers.acceptor import Acceptor, StreamHandler

KIND = "login-session"


def saying(text: bytes) -> StreamHandler:
    async def handler(_kind: str, header: bytes, stream: trio.abc.Stream) -> None:
        await stream.send_all(text + b" " + header)

    return handler


async def asked(running: Running, kind: str) -> bytes:
    """The response to a stream of a kind."""
    dialer = Dialer(Credentials.from_secret(SECRET, "a proxy elsewhere"))
    async with await dialer.open_nonblocking_stream(running.node.address, kind, b"header") as stream:
        data = b""
        while more := await stream.receive_some():
            data += more
        return data


@asynccontextmanager
async def passing_on(nodes: Cluster) -> AsyncIterator[tuple[Running, DescriptorPassing]]:
    """A node that has workers."""

    def prepare(node: Node) -> None:
        node.handle_stream(KIND, saying(b"node"))
        node.handle_stream("session", saying(b"node"))
        node.handle_stream("clone", saying(b"node"))

    one = await nodes.start("node-1", bootstrap=True, prepare=prepare)
    descriptor_passing = DescriptorPassing(one.node, workers=2)
    try:
        with trio.fail_after(TIMEOUT):
            yield one, descriptor_passing
    finally:
        descriptor_passing.close()


@asynccontextmanager
async def worker(descriptor_passing: DescriptorPassing) -> AsyncIterator[None]:
    acceptor = Acceptor(Credentials.from_secret(SECRET, "a worker"))
    acceptor.handle(KIND, saying(b"worker"))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(
            serve_passed_on, socket.socket(fileno=os.dup(descriptor_passing.descriptor)), acceptor
        )
        yield
        nursery.cancel_scope.cancel()


async def test_worker_gets_sessions_and_nothing_else(tmp_path: Path) -> None:
    async with (
        cluster(tmp_path) as nodes,
        passing_on(nodes) as (one, descriptor_passing),
        worker(descriptor_passing),
    ):
        for _turn in ("its own", "that of a worker that is not there"):
            assert await asked(one, KIND) == b"worker header"
        for kind in ("session", "clone"):
            assert await asked(one, kind) == b"node header"


async def test_session_waits_for_a_worker_that_is_being_started(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes, passing_on(nodes) as (one, descriptor_passing):
        responses = []

        async def ask() -> None:
            responses.append(await asked(one, KIND))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(ask)
            await trio.to_thread.run_sync(_wait_for_descriptor, descriptor_passing)
            async with worker(descriptor_passing):
                await until(lambda: responses)
        assert responses == [b"worker header"]


def _wait_for_descriptor(descriptor_passing: DescriptorPassing) -> None:
    with socket.socket(fileno=os.dup(descriptor_passing.descriptor)) as receiver:
        assert receiver.recv(1, socket.MSG_PEEK)


async def test_node_serves_sessions_itself_when_too_many_wait_for_workers(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes, passing_on(nodes) as (one, _):
        passed_on = one.node.acceptor.pass_on
        assert passed_on is not None
        with socket.socket() as other:
            while passed_on(other):
                pass
        assert await asked(one, KIND) == b"node header"


async def test_node_serves_a_session_itself_whose_workers_stop_while_it_connects(tmp_path, monkeypatch):
    async with cluster(tmp_path) as nodes, passing_on(nodes) as (one, descriptor_passing):
        acceptor = one.node.acceptor
        is_session = acceptor._is_session

        async def stopping_meanwhile(*arguments):
            descriptor_passing.close()
            return await is_session(*arguments)

        monkeypatch.setattr(acceptor, "_is_session", stopping_meanwhile)
        assert await asked(one, KIND) == b"node header"


async def test_status_counts_streams_of_workers(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes, passing_on(nodes) as (one, descriptor_passing):
        before = one.node.status().acceptor.open_streams
        descriptor_passing.note(0, 2)
        descriptor_passing.note(1, 1)
        assert one.node.status().acceptor.open_streams == before + 3
        descriptor_passing.note(0, 0)
        descriptor_passing.note(1, 0)
        assert one.node.status().acceptor.open_streams == before
