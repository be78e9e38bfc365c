"""Calls between nodes."""

import errno
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest
import trio
import trio.testing

from tests.node.node_cluster import TIMEOUT, cluster
from wolfscale.errors import WolfScaleError
from wolfscale.node import RpcFailed, RpcUnavailable, RpcUncertain
from wolfscale.node.node import Node
from wolfscale.node.peers.rpc import IDLE_TIMEOUT, RpcClient, RpcServer


class Refusal(WolfScaleError):
    pass


async def double(payload: bytes) -> bytes:
    return payload * 2


async def write(_payload: bytes) -> bytes:
    raise OSError(errno.ENOSPC, "No space left on device")


async def refuse(_payload: bytes) -> bytes:
    raise Refusal("not today")


async def break_down(_payload: bytes) -> bytes:
    raise KeyError("a bug")


async def hang(_payload: bytes) -> bytes:
    await trio.sleep_forever()
    return b""


def prepare(node: Node) -> None:
    async def who(_payload: bytes) -> bytes:
        return node.name.encode()

    for name, handler in {
        "double": double,
        "refuse": refuse,
        "write": write,
        "break": break_down,
        "hang": hang,
        "who": who,
    }.items():
        node.handle_rpc(name, handler)


async def test_calls_get_responses_many_at_a_time_over_one_stream(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True, prepare=prepare)
        two = await nodes.start("node-2", prepare=prepare)
        responses: dict[int, bytes] = {}

        async def call(number: int) -> None:
            responses[number] = await two.node.call(one.node.address, "double", b"%d." % number)

        async with trio.open_nursery() as nursery:
            for number in range(100):
                nursery.start_soon(call, number)
        assert responses == {number: b"%d." % number * 2 for number in range(100)}
        assert await two.node.call(one.node.address, "double", b"x" * 3_000_000) == b"x" * 6_000_000


async def test_call_whose_node_stops_while_it_connects_did_not_run() -> None:
    ours, theirs = trio.testing.memory_stream_pair()
    running = trio.CancelScope()

    class Dialer:
        async def open_stream(self, _address: str, _kind: str, *, timeout: float) -> trio.abc.Stream:
            running.cancel()
            await trio.testing.wait_all_tasks_blocked()
            return ours

    client = RpcClient(Dialer())  # type: ignore[arg-type]

    async def run(task_status: trio.TaskStatus[None]) -> None:
        with running:
            await client.run(task_status=task_status)

    async with trio.open_nursery() as nursery:
        await nursery.start(run)
        with pytest.raises(RpcUnavailable, match="not running"):
            await client.call("peer:7400", "double", b"", timeout=5)
    assert await theirs.receive_some() == b""


async def test_call_to_the_leader_runs_on_whoever_leads(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True, prepare=prepare)
        two = await nodes.start("node-2", prepare=prepare)
        three = await nodes.start("node-3", prepare=prepare)
        for other in (two, three):
            await other.node.become_voter()
            assert await other.node.call(None, "who") == b"node-1"
        assert await one.node.call(None, "who") == b"node-1"
        await one.stop()
        responses = {await other.node.call(None, "who", timeout=30) for other in (two, three)}
        assert len(responses) == 1
        assert responses <= {b"node-2", b"node-3"}


async def test_errors_of_a_handler_reach_the_caller(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True, prepare=prepare)
        two = await nodes.start("node-2", prepare=prepare)
        for name, kind, message in (
            ("refuse", "Refusal", "not today"),
            ("break", "KeyError", "a bug"),
            ("nothing", "UnknownCall", "no such call"),
        ):
            with pytest.raises(RpcFailed, match=message) as caught:
                await two.node.call(one.node.address, name)
            assert (caught.value.kind, caught.value.name) == (kind, name)
        with pytest.raises(RpcFailed, match="not today"):
            await one.node.call(None, "refuse")
        with pytest.raises(RpcFailed, match="No space left"):
            await one.node.call(None, "write")


async def test_call_without_a_response_is_uncertain_and_others_go_on(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True, prepare=prepare)
        two = await nodes.start("node-2", prepare=prepare)
        # The stream is there then: only the response can be late.
        assert await two.node.call(one.node.address, "double", b"1") == b"11"
        # Clients get this in sentences about their statement: it must speak of the call.
        told = r"no response within [\d.]+ s .*whether that call was executed is unknown"
        with pytest.raises(RpcUncertain, match=told):
            await two.node.call(None, "hang", timeout=1)
        assert await two.node.call(one.node.address, "double", b"1") == b"11"


async def test_call_whose_node_dies_is_uncertain(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True, prepare=prepare)
        two = await nodes.start("node-2", prepare=prepare)

        async def stop_soon() -> None:
            await two.node.call(one.node.address, "double", b"1")
            await one.stop()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(stop_soon)
            with pytest.raises(RpcUncertain):
                await two.node.call(one.node.address, "hang", timeout=50)
        with pytest.raises(RpcUnavailable):
            await two.node.call(one.node.address, "double", b"1")


@pytest.mark.parametrize("payload", [b"", b"x" * 3_000_000], ids=["short", "long"])
async def test_call_cancelled_at_any_step_disturbs_no_other(tmp_path: Path, payload: bytes) -> None:
    arrived, released = trio.Event(), trio.Event()

    async def hold(_payload: bytes) -> bytes:
        arrived.set()
        await released.wait()
        return b"held"

    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True, prepare=prepare)
        two = await nodes.start("node-2", prepare=prepare)
        one.node.handle_rpc("hold", hold)
        call = partial(two.node.call, one.node.address, timeout=TIMEOUT)

        async def wait_meanwhile() -> None:
            assert await call("hold") == b"held"

        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait_meanwhile)
            await arrived.wait()
            for steps in range(10):
                async with trio.open_nursery() as cancelled:
                    cancelled.start_soon(call, "hang", payload)
                    for _ in range(steps):
                        await trio.lowlevel.checkpoint()
                    cancelled.cancel_scope.cancel()
                assert await call("double", b"1") == b"11"
            released.set()


@asynccontextmanager
async def client_over(*streams: trio.abc.Stream) -> AsyncIterator[RpcClient]:
    """A client that gets the next of these streams whenever it dials."""
    unused = iter(streams)

    class Dialer:
        async def open_stream(self, _address: str, _kind: str, *, timeout: float) -> trio.abc.Stream:
            return next(unused)

    client = RpcClient(Dialer())  # type: ignore[arg-type]
    async with trio.open_nursery() as nursery:
        await nursery.start(client.run)
        yield client
        nursery.cancel_scope.cancel()


@pytest.mark.autojump
async def test_calls_that_time_out_at_a_node_that_does_not_read_know_whether_they_left() -> None:
    ours, theirs = trio.testing.lockstep_stream_pair()
    ran: list[bytes] = []

    async def note(payload: bytes) -> bytes:
        ran.append(payload)
        return payload

    server = RpcServer()
    server.handle("note", note)
    async with client_over(ours) as client, trio.open_nursery() as nursery:
        with pytest.raises(RpcUncertain):
            await client.call("peer:7400", "note", b"under way", timeout=1)
        with pytest.raises(RpcUnavailable, match="did not take the call within 1 s"):
            await client.call("peer:7400", "note", b"never sent", timeout=1)
        nursery.start_soon(server.serve, "rpc", b"", theirs)
        assert await client.call("peer:7400", "note", b"later", timeout=1) == b"later"
        assert ran == [b"under way", b"later"]
        nursery.cancel_scope.cancel()


@pytest.mark.autojump
async def test_call_that_waits_to_be_sent_when_the_stream_ends_did_not_run() -> None:
    ours, theirs = trio.testing.lockstep_stream_pair()
    async with client_over(ours) as client, trio.open_nursery() as nursery:

        async def fail_with(kind: type[Exception]) -> None:
            with pytest.raises(kind, match="was lost"):
                await client.call("peer:7400", "double", b"", timeout=5)

        for kind in (RpcUncertain, RpcUnavailable):
            nursery.start_soon(fail_with, kind)
            await trio.testing.wait_all_tasks_blocked()
        await theirs.aclose()


@pytest.mark.autojump
async def test_call_at_the_moment_when_an_idle_stream_is_closed_gets_a_new_one() -> None:
    pairs = [trio.testing.memory_stream_pair() for _ in range(21)]
    server = RpcServer()
    server.handle("double", double)
    async with client_over(*(ours for ours, _ in pairs)) as client, trio.open_nursery() as nursery:
        for _, theirs in pairs:
            nursery.start_soon(server.serve, "rpc", b"", theirs)
        for _ in pairs:
            assert await client.call("peer:7400", "double", b"1", timeout=1) == b"11"
            trio.lowlevel.current_clock().jump(1 + IDLE_TIMEOUT)
        nursery.cancel_scope.cancel()


async def test_call_to_a_leader_that_does_not_exist_is_unavailable(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", peers=["127.0.0.1:1"], prepare=prepare)
        with pytest.raises(RpcUnavailable, match="no leader is known"):
            await one.node.call(None, "who", timeout=0.05)
