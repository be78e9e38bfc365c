"""A node tells its binlog server how soon its proxies' reads need each commit, and wakes those that wait."""

import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from wolfscale.host.net.bell import Bell
from wolfscale.node import Node
from wolfscale.proxy.cluster.view import Views
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.log.pace import HURRIED_ENTRIES

UNCHECKED_SECONDS = 10.0
"""Each commit is applied at once for this long after a read that does not wait for other nodes' writes."""


class Readers:
    """This class connects the readers in a node's processes with its binlog server; a witness has none."""

    def __init__(self, node: Node, views: Views, binlog_server: BinlogServer | None) -> None:
        self._node = node
        self._views = views
        self._binlog_server = binlog_server
        self._wake_ups = {0: views.moves.notify}
        """Each process is woken by the function under its slot in the shared memory."""
        self._hurried_index = 0
        """The leader need not be hurried again until the log has grown to this index."""
        views.on_waits_for_server = self._hurry
        if binlog_server is not None:
            views.follow_server = binlog_server.applied_demand.renew
            binlog_server.may_be_read = views.progress.has_clients

    @asynccontextmanager
    async def bell_of(self, place: int) -> AsyncIterator[socket.socket]:
        """Yield a worker's end of a bell, which it rings when a read waits, and the node for its progress."""
        ours, theirs = socket.socketpair()
        bell = Bell(ours)
        self._wake_ups[place] = bell.ring
        with theirs:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(bell.run, self._hurry)
                yield theirs
                nursery.cancel_scope.cancel()

    def wake(self) -> None:
        """Wake the processes that wait for the commit position or the applied position."""
        progress = self._views.progress
        if progress.is_awaited():
            for place, wake_up in self._wake_ups.items():
                if progress.is_awaited(place):
                    wake_up()

    def on_unchecked_reads(self) -> None:
        """Keep the replica fresh for sessions that take whatever it shows of other nodes' writes."""
        if self._binlog_server is not None:
            self._binlog_server.demand.renew(UNCHECKED_SECONDS)

    def _hurry(self) -> None:
        if self._binlog_server is None:
            return
        index = self._node.log.last_index
        self._binlog_server.pace.hurry(index)
        if index >= self._hurried_index:
            self._hurried_index = index + HURRIED_ENTRIES - 1
            self._node.reads.hurry_leader()
