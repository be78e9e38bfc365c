"""A bell wakes the other process, and never blocks its own."""

import socket

import trio

from tests.support.waiting import until
from wolfscale.host.net.bell import Bell


async def test_bell_outlasts_a_process_that_hangs_and_ends_with_it():
    one, other = socket.socketpair()
    ringing, hearing, heard = Bell(one), Bell(other), []
    for _ in range(10_000):
        ringing.ring()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(hearing.run, lambda: heard.append(True))
        await until(lambda: heard)
        heard.clear()
        ringing.ring()
        await until(lambda: heard)
        one.close()
    hearing.ring()
