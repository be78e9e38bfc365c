"""These helpers clone one real server from another, and let the clone apply the log."""

import os
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

import trio

from tests.support.contents import Contents
from tests.support.replication.servers import contents_of
from tests.support.single_server import Node, Primary, fresh_node
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.recovery.checkpointer import Checkpointer, replica_position
from wolfscale.replication.recovery.clone import CloneState, receive_clone
from wolfscale.replication.recovery.clone_donor import Donor
from wolfscale.replication.recovery.clone_files import CLONE_DIRECTORY
from wolfscale.replication.recovery.clone_frames import Request
from wolfscale.replication.recovery.decision import Position
from wolfscale.replication.recovery.node_record import DataState
from wolfscale.replication.server_errors import CloneFailed

TERM = 5


async def clone(
    donor: Node, recipient: Node, primary_term: Callable[[], int | None], *, checkpoint: bool = False
) -> CloneState:
    """Run both ends over a socket."""
    ours, theirs = socket.socketpair()
    state = CloneState()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve_clone, donor, socket_stream(theirs), primary_term, checkpoint)
        await receive_clone(recipient.database, recipient.store, socket_stream(ours), state)
    return state


async def serve_clone(
    donor: Node, stream: trio.abc.Stream, primary_term: Callable[[], int | None], checkpoint: bool = False
) -> None:
    # Its errors reach the recipient, which is what is tested.
    with suppress(CloneFailed, trio.BrokenResourceError, trio.ClosedResourceError):
        await Donor(donor.database, donor.store.path, primary_term=primary_term).serve(
            stream, Request(recipient="peer", checkpoint=checkpoint)
        )


def socket_stream(end: socket.socket) -> trio.SocketStream:
    return trio.SocketStream(trio.socket.from_stdlib_socket(end))


@asynccontextmanager
async def replicating(node: Node) -> AsyncIterator[None]:
    """Let a recovered server apply the log."""
    reader = replica_position(node.database, node.log.find_sequence)
    checkpointer = Checkpointer(node.database, node.store, node.ddl_marker, reader)
    binlog_server = BinlogServer(
        node.log,
        user="feed",
        password="secret",
        before_non_transactional=checkpointer.before_non_transactional,
        after_non_transactional=checkpointer.after_non_transactional,
    )
    async with node.database.applier.running(), trio.open_nursery() as nursery:
        nursery.start_soon(binlog_server.run)
        host, port = await binlog_server.wait_listening()
        await node.database.attach(host, port, Account(user="feed", password="secret"))
        yield
        await node.database.applier.detach()
        nursery.cancel_scope.cancel()


async def application_of(node: Node) -> Contents:
    """Return the definitions and checksums of what `set_up` and the test have made."""
    found = await contents_of(node.database, "app")
    assert found
    return found


async def set_up(primary: Primary) -> None:
    await primary.execute(
        "CREATE DATABASE app",
        "CREATE TABLE app.t (id INT PRIMARY KEY, v TEXT) ENGINE=InnoDB",
        "CREATE TABLE app.keyless (id INT) ENGINE=Aria",
        "CREATE TABLE app.later (id INT) ENGINE=InnoDB",
        "CREATE SEQUENCE app.numbers",
    )


async def still_boots(node: Node) -> bool:
    assert node.store.current.data is DataState.PRESENT
    node.reopen()
    assert isinstance(await node.boot(), Position)
    return CLONE_DIRECTORY not in os.listdir(node.server.data_directory)


class Counted(trio.abc.Stream):
    """This stream counts what it receives, and breaks after a number of bytes."""

    def __init__(self, stream: trio.SocketStream, limit: int) -> None:
        self.stream, self.limit, self.received = stream, limit, 0

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        if self.received == self.limit:
            raise trio.BrokenResourceError
        data = await self.stream.receive_some(min(max_bytes or 1, self.limit - self.received))
        self.received += len(data)
        return bytes(data)

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        await self.stream.send_all(data)

    async def wait_send_all_might_not_block(self) -> None:
        await self.stream.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        # The donor does not learn of a break.
        if self.received < self.limit:
            await self.stream.aclose()


class Source:
    """A source is a primary that serves clones, with the size or the error of each."""

    def __init__(self, node: Node, primary: Primary, nursery: trio.Nursery) -> None:
        self.node, self.primary, self._nursery = node, primary, nursery
        self.streams: list[Counted] = []
        self.limit = 1 << 40
        self.corrupt: list[tuple[str, str]] = []
        self._donor = Donor(
            node.database, node.store.path, primary_term=lambda: TERM, on_corrupt=self.corrupt.append
        )
        self._report, self.outcomes = trio.open_memory_channel[int | str](10)

    def open(self, **request) -> trio.abc.Stream:
        ours, theirs = map(socket_stream, socket.socketpair())
        self._nursery.start_soon(self._serve, theirs, Request(recipient="peer", **request))
        self.streams.append(Counted(ours, self.limit))
        return self.streams[-1]

    async def reconnect(self, clone_id: str, received: int) -> trio.abc.Stream:
        return self.open(resume=clone_id, received=received)

    async def _serve(self, stream: trio.abc.Stream, request: Request) -> None:
        try:
            if size := await self._donor.serve(stream, request):
                self._report.send_nowait(size)
        except CloneFailed as error:
            self._report.send_nowait(str(error))

    async def backup_statements(self) -> int:
        return int((await self.node.database.query("SHOW GLOBAL STATUS LIKE 'Com_backup'")).rows[0][1])


@asynccontextmanager
async def serving() -> AsyncIterator[Source]:
    async with fresh_node() as node:
        await node.boot()
        async with node.primary(TERM) as primary, trio.open_nursery() as nursery:
            await set_up(primary)
            source = Source(node, primary, nursery)
            try:
                yield source
            finally:
                nursery.cancel_scope.cancel()
                for counted in source.streams:
                    counted.stream.socket.close()
