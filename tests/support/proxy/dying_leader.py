"""A leader that dies under a command, after it has committed or before the command has come."""

import contextlib
import functools
import select
import socket
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio

from tests.support.proxy.pair import Cluster, Pair, cluster
from tests.support.proxy.raw_client import RawClient
from tests.support.replication.logged_groups import append_events
from tests.support.replication.memory_log import MemoryLog
from tests.support.waiting import until
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.mysql.binlog.selection import split_events
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import parse_error, parse_ok
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.failover.commit_markers import MARKER_COMMAND
from wolfscale.replication.log.group_writers import Writer
from wolfscale.replication.log.recent_changes import RecentStatements
from wolfscale.replication.log.written_groups import groups_written

_MARKER = packet(MARKER_COMMAND, 0)


def has_unread_bytes(*sockets: socket.socket) -> bool:
    poll = select.poll()
    for each in sockets:
        if each.fileno() >= 0:
            poll.register(each, select.POLLIN)
    return any(events == select.POLLIN for _, events in poll.poll(0))


class Dying:
    """A leader of term 1 whose connections can be cut on the way there or on the way back."""

    def __init__(self, proxy: Cluster) -> None:
        self._proxy = proxy
        self._open = proxy.open_primary
        self._nursery: trio.Nursery | None = None
        self._cut_there = self._cut_back = False
        self._at: bytes | None = None
        self._committed = True
        self._came = trio.Event()
        self._marker_responded: trio.Event | None = None
        self._sockets: list[socket.socket] = []
        self.confirms_marker = True
        """The proxy gets the response to a commit marker that was sent together with its COMMIT."""
        self.meanwhile: Callable[[], object] = lambda: None
        """This function is called between the loss of the connection and the end of the term."""

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Dying]:
        async with trio.open_nursery() as self._nursery:
            yield self
            self._nursery.cancel_scope.cancel()

    async def open_primary(self, proxy_header: bytes) -> trio.abc.Stream:
        server = await self._open(proxy_header)
        if self._proxy.views.current.term > 1:
            return server
        ours, theirs = socket.socketpair()
        self._sockets.append(ours)
        assert self._nursery is not None
        self._nursery.start_soon(self._carry, NonblockingStream(theirs), server)
        return NonblockingStream(ours)

    async def _carry(self, proxy: trio.abc.Stream, server: trio.abc.Stream) -> None:
        async with proxy, server, trio.open_nursery() as nursery:

            async def pass_on(source: trio.abc.Stream, target: trio.abc.Stream, *, back: bool) -> None:
                with contextlib.suppress(trio.BrokenResourceError):
                    async for received in source:
                        if not (data := await self._pass_marker(bytes(received), target, back=back)):
                            continue
                        if not back and self._at is not None and self._at in data:
                            self._cut_back, self._cut_there = self._committed, not self._committed
                        if self._cut_back if back else self._cut_there:
                            self._came.set()
                        else:
                            await target.send_all(data)
                nursery.cancel_scope.cancel()

            nursery.start_soon(functools.partial(pass_on, proxy, server, back=False))
            nursery.start_soon(functools.partial(pass_on, server, proxy, back=True))

    async def _pass_marker(self, data: bytes, target: trio.abc.Stream, *, back: bool) -> bytes:
        """Pass on a commit marker or its response, so that the cut hits the COMMIT; return the rest."""
        if back and self._marker_responded is not None:
            if self.confirms_marker:
                await target.send_all(data)
            self._marker_responded.set()
            self._marker_responded = None
            return b""
        if back or self._at is None or not data.startswith(_MARKER):
            return data
        self.confirms_marker |= data == _MARKER
        responded = self._marker_responded = trio.Event()
        await target.send_all(_MARKER)
        await responded.wait()
        return data[len(_MARKER) :]

    async def die(
        self, client: RawClient, command: bytes, *, committed: bool = True, at: bytes = b""
    ) -> list[bytes]:
        """Have it die under a command, after the commit or before the command has come.

        Args:
            client: sends it.
            command: it.
            committed: the response is lost, not the command.
            at: what the leader is sent then, where the proxy has queries before that.
        """
        self._committed, self._at = committed, at
        await client.send(command)
        with trio.fail_after(60):
            await self._came.wait()
            await until(
                lambda: not has_unread_bytes(*self._sockets, self._proxy.link.plain_socket), every=0.002
            )
        self.meanwhile()
        self._proxy.change(term=2)
        return await client.read_response(command[0])


@asynccontextmanager
async def dying(
    pair: Pair, monkeypatch: pytest.MonkeyPatch, limits: SessionLimits | None = None
) -> AsyncIterator[tuple[Cluster, Dying]]:
    async with cluster(pair, limits=limits) as proxy:
        proxy.let_log_tell()
        leader = Dying(proxy)
        monkeypatch.setattr(proxy, "open_primary", leader.open_primary)
        async with leader.running():
            yield proxy, leader


async def by_the_node(
    proxy: Cluster, *, term: int, after: int, **writer: Any
) -> Sequence[WrittenGroup] | None:
    """Respond with a node's own code, from a log that holds the primary's binary log."""
    return await groups_written(_log_since(proxy, after), Writer(**writer), term=term, after=after)


async def overtaken_by_the_log(proxy: Cluster, *, term: int, tables: Sequence[TableName], after: int) -> bool:
    """Respond to `is_overtaken` in the same way."""
    named = RecentStatements(_log_since(proxy, after)).named_after(after)
    return named is None or not named.isdisjoint(tables)


def _log_since(proxy: Cluster, after: int) -> MemoryLog:
    log = MemoryLog()
    for group, _ in proxy._logged():
        if group.sequence >= after:
            append_events(log, [event for _, event in next(split_events([group.events]))], term=1)
    log.append(b"", term=2, kind=0)
    log.commit()
    return log


async def fill(proxy: Cluster) -> None:
    """The same table each time, which the proxy has heard of."""
    primary = proxy.pair.primary
    primary.execute(
        "CREATE OR REPLACE TABLE demo.n (id INT UNSIGNED AUTO_INCREMENT PRIMARY KEY, v VARCHAR(9) UNIQUE)",
        "INSERT INTO demo.n (v) VALUES ('a'), ('b'), ('c')",
    )
    [(position,)] = primary.execute("SELECT @@gtid_binlog_pos")
    await until(
        lambda: proxy.views.progress.committed_sequence >= int(position.rpartition("-")[2]), every=0.002
    )


def content(proxy: Cluster) -> Sequence[Any]:
    return proxy.pair.primary.execute("SELECT * FROM demo.n ORDER BY id")


def told(response: list[bytes], client: RawClient) -> tuple[int, int, int]:
    """Rows, insert id, and whether a transaction is open."""
    assert response[0][0] == 0, parse_error(response[0])
    ok = parse_ok(response[0], client.connection.capabilities)
    return ok.affected_rows, ok.last_insert_id, ok.status & 3
