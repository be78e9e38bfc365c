"""The epoll that one task drains: who is called, in what order, and what may be taken out meanwhile."""

import math
import os
import socket
import threading
import time
from select import EPOLLIN

import pytest
import trio
import trio.testing

from tests.support.waiting import until
from wolfscale.host.net.reactor import EVENTS, EventLoop
from wolfscale.node.storage import disk_thread
from wolfscale.node.storage.disk_thread import DiskThread
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.relay.relay import Relay

TIMEOUT_SECONDS = 60


def pair() -> tuple[socket.socket, socket.socket]:
    ours, theirs = socket.socketpair()
    ours.setblocking(False)
    return ours, theirs


async def test_what_is_ready_together_is_followed_by_one_pass() -> None:
    loop, calls, finished = EventLoop(), [], trio.Event()
    pairs = [pair() for _ in range(3)]

    def after() -> None:
        assert not loop.serving
        calls.append("after")
        finished.set()

    for number, (ours, theirs) in enumerate(pairs):

        def handler(ours: socket.socket = ours, number: int = number) -> None:
            assert loop.serving
            calls.append(f"{number} {ours.recv(10).decode()}")

        loop.watch(ours.fileno(), handler)
        theirs.send(b"x")
    loop.after = after
    with trio.fail_after(TIMEOUT_SECONDS):
        async with trio.open_nursery() as nursery:
            await nursery.start(loop.run)
            await finished.wait()
            nursery.cancel_scope.cancel()
    assert sorted(calls[:3]) == ["0 x", "1 x", "2 x"]
    assert calls[3:] == ["after"]
    for both in pairs:
        for one in both:
            one.close()


async def test_descriptor_that_another_handler_has_taken_out_is_not_served() -> None:
    loop, served, finished = EventLoop(), [], trio.Event()
    pairs = [pair(), pair()]

    def handler(own: int, other: int) -> None:
        served.append(own)
        loop.forget(own)
        loop.forget(other)

    first, second = (ours.fileno() for ours, _ in pairs)
    loop.watch(first, lambda: handler(first, second))
    loop.watch(second, lambda: handler(second, first))
    loop.after = finished.set
    for _, theirs in pairs:
        theirs.send(b"x")
    with trio.fail_after(TIMEOUT_SECONDS):
        async with trio.open_nursery() as nursery:
            await nursery.start(loop.run)
            await finished.wait()
            nursery.cancel_scope.cancel()
    assert len(served) == 1
    for both in pairs:
        for one in both:
            one.close()


@pytest.mark.parametrize("proxy", [False, True], ids=["node", "proxy"])
async def test_other_tasks_get_their_turn_soon_while_descriptors_keep_being_ready(proxy: bool) -> None:
    loop, engine, served = EventLoop(), Relay(Views()), list[None]()
    pairs = [pair() for _ in range(EVENTS)]

    def handler(_descriptor: int = 0) -> None:
        served.append(None)
        time.sleep(0.0005)

    for ours, theirs in pairs:
        theirs.send(b"x")  # never received, so it stays ready
        if proxy:
            engine.watch(ours.fileno(), EPOLLIN, handler)
        else:
            loop.watch(ours.fileno(), handler)
    with trio.fail_after(TIMEOUT_SECONDS):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(engine.run if proxy else loop.run)
            while not served:
                await trio.lowlevel.checkpoint()
            before = len(served)
            for _ in range(3):
                await trio.lowlevel.checkpoint()
            between = len(served) - before
            nursery.cancel_scope.cancel()
    for both in pairs:
        for one in both:
            one.close()
    # Trio runs those that are ready in any order, so there may be one round more.
    assert between <= 4 * EVENTS


async def test_pass_that_is_due_comes_although_nothing_is_ready() -> None:
    loop, passed = EventLoop(), trio.Event()
    due_at = time.monotonic() + 0.01

    def after() -> None:
        assert time.monotonic() >= due_at
        loop.due_at = math.inf
        passed.set()

    loop.after, loop.due_at = after, due_at
    with trio.fail_after(TIMEOUT_SECONDS):
        async with trio.open_nursery() as nursery:
            await nursery.start(loop.run)
            await passed.wait()
            nursery.cancel_scope.cancel()


async def test_disk_thread_is_waited_for_a_moment_only() -> None:
    loop = EventLoop()
    disk, release, done = DiskThread(loop), threading.Event(), trio.Event()
    with trio.fail_after(TIMEOUT_SECONDS):
        async with trio.open_nursery() as nursery:
            await nursery.start(loop.run)
            disk.start()
            disk.submit(lambda: release.wait(TIMEOUT_SECONDS), lambda _result, _error: done.set())
            assert not disk.wait()
            release.set()
            await done.wait()
            await disk.stop()
            nursery.cancel_scope.cancel()


async def test_disk_thread_that_is_waited_for_needs_no_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk_thread, "WAIT_SECONDS", TIMEOUT_SECONDS)
    disk, done = DiskThread(EventLoop()), []
    disk.start()
    disk.submit(lambda: 1, lambda result, _error: done.append(result))
    assert disk.wait()
    assert done == [1]
    assert disk.tells
    await disk.stop()


async def test_disk_thread_does_work_in_order_and_tells_what_it_raised() -> None:
    loop = EventLoop()
    disk = DiskThread(loop)
    done: list[object] = []
    disk.submit(lambda: 1, lambda result, error: done.append((result, error)))
    with trio.fail_after(TIMEOUT_SECONDS):
        async with trio.open_nursery() as nursery:
            await nursery.start(loop.run)
            disk.start()
            assert await disk.run(threading.get_ident) != threading.get_ident()
            with pytest.raises(ValueError, match="no number"):
                await disk.run(lambda: int("no number"))
            await disk.stop()
            nursery.cancel_scope.cancel()
    assert done == [(1, None)]


async def test_disk_thread_wakes_nobody_for_what_is_collected_later() -> None:
    loop = EventLoop()
    disk = DiskThread(loop)
    disk.tells = False
    worked, done = threading.Event(), []
    with trio.fail_after(TIMEOUT_SECONDS):
        async with trio.open_nursery() as nursery:
            await nursery.start(loop.run)
            disk.start()
            disk.submit(worked.set, lambda _result, _error: done.append("untold"))
            await trio.to_thread.run_sync(worked.wait)
            await trio.testing.wait_all_tasks_blocked()
            assert done == []
            await until(disk.collect, every=0.001)
            assert done == ["untold"]
            await disk.run(lambda: None)
            await disk.stop()
            nursery.cancel_scope.cancel()


async def test_disk_thread_that_is_stopped_ends_what_is_under_way_and_nothing_behind_it() -> None:
    loop = EventLoop()
    disk = DiskThread(loop)
    release, begun, done = threading.Event(), threading.Event(), []

    def hang() -> None:
        begun.set()
        release.wait(TIMEOUT_SECONDS)
        done.append("under way")

    with trio.fail_after(TIMEOUT_SECONDS):
        async with trio.open_nursery() as nursery:
            await nursery.start(loop.run)
            disk.start()
            descriptors = len(os.listdir("/proc/self/fd"))
            disk.submit(hang, lambda _result, _error: None)
            disk.submit(lambda: done.append("behind"), lambda _result, _error: None)
            await trio.to_thread.run_sync(begun.wait)
            nursery.start_soon(disk.stop)
            await trio.testing.wait_all_tasks_blocked()
            release.set()
            await until(lambda: len(os.listdir("/proc/self/fd")) < descriptors)
            nursery.cancel_scope.cancel()
    assert done == ["under way"]


async def test_timers_are_called_once_in_their_order_and_not_after_their_loop_has_stopped() -> None:
    loop, stopped, calls, finished = EventLoop(), EventLoop(), [], trio.Event()

    def first() -> None:
        calls.append(("first", time.monotonic() >= began + 0.01))
        loop.call_at(time.monotonic() + 0.01, last)

    def last() -> None:
        calls.append(("last", time.monotonic() >= began + 0.02))
        finished.set()

    with trio.fail_after(TIMEOUT_SECONDS):
        async with trio.open_nursery() as nursery:
            await nursery.start(loop.run)
            await nursery.start(stopped.run)
            began = time.monotonic()
            stopped.call_at(began, lambda: calls.append("stopped"))
            stopped.stop()
            loop.call_at(began + 0.01, first)
            loop.call_at(began + 3600, first)
            await finished.wait()
            nursery.cancel_scope.cancel()
    assert calls == [("first", True), ("last", True)]
