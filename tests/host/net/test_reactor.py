"""Handlers that run where trio would sleep: they, trio's tasks and its deadlines do not miss each other."""

import os
import socket
from collections.abc import Iterator

import pytest
import trio

from wolfscale.host.net import reactor
from wolfscale.host.net.reactor import serve

TIMEOUT = 60


@pytest.fixture(autouse=True, params=["known trio", "another trio"])
def _kinds_of_trio(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "another trio":
        monkeypatch.setattr(reactor, "trio_run", object())


@pytest.fixture
def pair() -> Iterator[tuple[socket.socket, socket.socket]]:
    one, other = socket.socketpair()
    with one, other:
        one.setblocking(False)
        other.setblocking(False)
        yield one, other


async def test_handler_wakes_a_task_that_writes_again(pair: tuple[socket.socket, socket.socket]) -> None:
    """Without a bound on the next sleep the task would be seen when the next deadline passes."""
    one, other = pair
    heard: list[bytes] = []
    send, receive = trio.open_memory_channel[bytes](1)

    def on_data() -> None:
        send.send_nowait(one.recv(10))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve, one.fileno(), on_data)
        with trio.fail_after(TIMEOUT):
            for number in range(1000):
                other.send(b"%d" % number)
                heard.append(await receive.receive())
        nursery.cancel_scope.cancel()
    assert heard == [b"%d" % number for number in range(1000)]


async def test_deadlines_threads_and_sockets_of_tasks_are_not_late(
    pair: tuple[socket.socket, socket.socket],
) -> None:
    one, other = pair
    reader, writer = os.pipe()
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(serve, reader, lambda: None)
            with trio.fail_after(TIMEOUT):
                await trio.to_thread.run_sync(other.send, b"x")
                await trio.lowlevel.wait_readable(one)
                with trio.move_on_after(0.01) as scope:
                    await trio.sleep_forever()
            assert scope.cancelled_caught
            nursery.cancel_scope.cancel()
    finally:
        os.close(reader)
        os.close(writer)


async def test_deadline_passes_while_a_descriptor_is_always_ready() -> None:
    reader, writer = os.pipe()
    os.write(writer, b"nobody reads this")
    calls = 0

    def count() -> None:
        nonlocal calls
        calls += 1

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(serve, reader, count)
            with trio.fail_after(TIMEOUT):
                while calls < 2:
                    await trio.sleep(0.01)
                await trio.sleep(0.01)
            nursery.cancel_scope.cancel()
    finally:
        os.close(reader)
        os.close(writer)
    assert calls > 1


async def test_what_a_handler_raises_ends_its_task_alone(pair: tuple[socket.socket, socket.socket]) -> None:
    one, other = pair
    served = trio.Event()
    other.send(b"x")
    one.send(b"x")

    def break_down() -> None:
        raise ZeroDivisionError

    async with trio.open_nursery() as nursery:

        def on_other() -> None:
            other.recv(1)
            served.set()

        with trio.fail_after(TIMEOUT):
            with pytest.raises(ZeroDivisionError):
                await serve(one.fileno(), break_down)
            nursery.start_soon(serve, other.fileno(), on_other)
            await served.wait()
        nursery.cancel_scope.cancel()


async def test_descriptor_is_served_no_more_after_a_cancellation(
    pair: tuple[socket.socket, socket.socket],
) -> None:
    one, other = pair
    calls: list[int] = []
    with trio.move_on_after(0):
        await serve(one.fileno(), lambda: calls.append(1))
    other.send(b"x")
    await trio.sleep(0.01)
    assert calls == []


async def test_fallback_for_an_unknown_trio_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    async with trio.open_nursery() as nursery:
        await nursery.start(reactor.EventLoop().run)
        nursery.cancel_scope.cancel()
    assert ("does not expose its epoll" in caplog.text) is not hasattr(reactor.trio_run, "GLOBAL_RUN_CONTEXT")
