"""A leader at a distance, whose round trips are counted, and which can die after any packet that it sends."""

import contextlib
import math
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import trio

from tests.support.proxy.pair import Cluster, Pair, cluster
from wolfscale.host.net.streams import NonblockingStream


class Distant:
    """The connections to this leader pass through the test.

    Attributes:
        seconds: the time by which the leader's bytes are late.
        round_trips: how often the proxy has sent something after it had received something.
        bytes_left: the connection ends before the packet that exceeds this. The leader runs all that it has.
        has_died: set when that has happened, and the server has ended the connection.
    """

    def __init__(self, proxy: Cluster, nursery: trio.Nursery) -> None:
        self.seconds, self.round_trips, self.bytes_left = 0.0, 0, math.inf
        self.has_died = trio.Event()
        self._proxy, self._open, self._nursery = proxy, proxy.open_primary, nursery
        self._has_responded = True

    def die_after(self, size: int) -> None:
        self.bytes_left, self.has_died = size, trio.Event()

    async def open_primary(self, proxy_header: bytes) -> trio.abc.Stream:
        ours, theirs = socket.socketpair()
        self._nursery.start_soon(self._carry, NonblockingStream(theirs), await self._open(proxy_header))
        return NonblockingStream(ours)

    async def _carry(self, proxy: NonblockingStream, server: NonblockingStream) -> None:
        async with proxy, server:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._there, proxy, server)
                has_died = await self._back(server, proxy)
                nursery.cancel_scope.cancel()
            if has_died:
                server.half_close()
                async for _ in server:
                    pass
                self._proxy.change(term=self._proxy.views.current.term + 1)
                self.has_died.set()

    async def _there(self, proxy: NonblockingStream, server: NonblockingStream) -> None:
        with contextlib.suppress(trio.BrokenResourceError):
            async for data in proxy:
                self.round_trips += self._has_responded
                self._has_responded = False
                await server.send_all(data)
        server.half_close()

    async def _back(self, server: NonblockingStream, proxy: NonblockingStream) -> bool:
        with contextlib.suppress(trio.BrokenResourceError):
            async for data in server:
                if not self._has_responded:
                    await trio.sleep(self.seconds)
                self._has_responded = True
                if len(data) > self.bytes_left:
                    end = 0
                    while (
                        after := end + 4 + int.from_bytes(data[end : end + 3], "little")
                    ) <= self.bytes_left:
                        end = after
                    self.bytes_left = math.inf
                    await proxy.send_all(data[:end])
                    return True
                self.bytes_left -= len(data)
                await proxy.send_all(data)
        return False


@asynccontextmanager
async def distant(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[tuple[Cluster, Distant]]:
    async with trio.open_nursery() as nursery:
        async with cluster(pair) as proxy:
            proxy.let_log_tell()
            leader = Distant(proxy, nursery)
            monkeypatch.setattr(proxy, "open_primary", leader.open_primary)
            yield proxy, leader
        nursery.cancel_scope.cancel()
