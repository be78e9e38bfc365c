"""Connections that share a link: each has its own bytes, pace and end."""

import socket
import struct
from contextlib import asynccontextmanager

import pytest
import trio
import trio.testing
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.host.net.channels import PIECE_BYTES, WINDOW_BYTES
from wolfscale.host.net.reactor import EventLoop
from wolfscale.host.net.shared_link import SharedLink
from wolfscale.host.net.streams import NonblockingStream

LIMIT_SECONDS = 60


@asynccontextmanager
async def linked(*, near_is_link=True):
    """The end that opens channels, the other, and a function that gives header and stream of the next one."""
    near, far = (NonblockingStream(end) for end in socket.socketpair())
    loop = EventLoop()
    opened, taken = trio.open_memory_channel(1000)
    with trio.fail_after(LIMIT_SECONDS), opened, taken:
        async with trio.open_nursery() as nursery:
            await nursery.start(loop.run)
            serving = SharedLink(loop, far, lambda *channel: opened.send_nowait(channel))
            try:
                yield SharedLink(loop, near) if near_is_link else near, serving, taken.receive
            finally:
                near.close()
                far.close()
            nursery.cancel_scope.cancel()


async def all_of(stream):
    return b"".join([data async for data in stream])


async def test_many_channels_carry_their_own_bytes_at_once():
    async def send(stream, data):
        async with stream:
            await stream.send_all(data)

    async def check(header, stream):
        async with stream:
            assert await all_of(stream) == header * 400_000

    async with linked() as (near, far, accept):
        async with trio.open_nursery() as nursery:
            for number in range(20):
                nursery.start_soon(send, near.open(b"%d," % number), b"%d," % number * 400_000)
                nursery.start_soon(check, *await accept())
        assert near.channels == far.channels == {}


async def test_channel_that_nobody_reads_stops_its_sender_and_no_other():
    async with linked() as (near, _, accept):
        stuck, other = near.open(b""), near.open(b"")
        (_, unread), (_, read) = await accept(), await accept()
        sent = 0
        while sent < WINDOW_BYTES:
            sent += stuck.socket.send(bytes(2 * PIECE_BYTES))
        await other.send_all(b"ping")
        assert await read.receive_some() == b"ping"
        with pytest.raises(BlockingIOError):
            stuck.socket.send(b"x")
        while sent:
            sent -= len(await unread.receive_some(1000))
        await stuck.send_all(b"on")
        assert await unread.receive_some() == b"on"


async def test_closed_channel_refuses_bytes_and_ends_who_waits_on_it():
    async def wait(stream):
        with pytest.raises(trio.ClosedResourceError):
            await stream.receive_some()

    async with linked() as (near, _, accept):
        ours = near.open(b"")
        _, theirs = await accept()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait, ours)
            await trio.testing.wait_all_tasks_blocked()
            ours.close()
            theirs.socket.send(b"too late")
        assert await theirs.receive_some() == b""
        with pytest.raises(trio.BrokenResourceError):
            await theirs.send_all(b"more")
        assert near.takes_channels


async def test_lost_link_breaks_each_channel_after_what_has_come():
    async with linked() as (near, far, accept):
        ours = near.open(b"")
        _, theirs = await accept()
        await theirs.send_all(b"last")
        await trio.testing.wait_all_tasks_blocked()
        far.close()
        assert await ours.receive_some() == b"last"
        for stream in (ours, theirs):
            with pytest.raises(trio.BrokenResourceError, match="link"):
                await stream.receive_some()
            await stream.aclose()
        assert not near.takes_channels


async def test_retired_link_ends_with_its_last_channel_whose_bytes_arrive():
    async with linked() as (near, far, accept):
        ours = near.open(b"")
        near.retire()
        _, theirs = await accept()
        await ours.send_all(bytes(WINDOW_BYTES))
        ours.close()
        await far.ended.wait()
        assert await all_of(theirs) == bytes(WINDOW_BYTES)


async def test_handler_is_called_until_it_has_taken_everything():
    async with linked() as (near, _, accept):
        ours, taken, done = near.open(b""), bytearray(), trio.Event()
        _, theirs = await accept()

        def take_one():
            data = theirs.socket.recv(1)
            taken.extend(data)
            if not data:
                theirs.close()
                done.set()

        await ours.send_all(b"before, ")
        await theirs.socket.wait(1)
        EventLoop().watch(theirs.descriptor, take_one)
        await ours.send_all(b"after")
        ours.close()
        await done.wait()
        assert taken == b"before, after"


frames = st.builds(
    lambda kind, number, rest: struct.pack(">BQH", kind, number, len(rest)) + rest,
    st.integers(0, 4),
    st.integers(0, 3),
    st.binary(max_size=6),
)


@given(st.lists(frames | st.binary(max_size=12), max_size=12))
def test_any_bytes_end_the_link_at_worst(parts):
    async def send():
        async with linked(near_is_link=False) as (near, far, _):
            near.socket.send(b"".join(parts))
            near.close()
            await far.ended.wait()
            for channel in far.channels.values():
                with pytest.raises(BrokenPipeError):
                    channel.send(b"x")

    trio.run(send)
