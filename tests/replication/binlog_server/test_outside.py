"""The committed log as tools get it that apply nothing, over a stream in memory."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio
import trio.testing

from tests.support.replication.logged_groups import append_group, events
from tests.support.replication.memory_log import MemoryLog
from tests.support.replication.servers import LIMIT_SECONDS
from wolfscale.mysql.binlog.dump import DumpDecoder
from wolfscale.mysql.binlog.errors import ChecksumMismatch
from wolfscale.mysql.binlog.events import parse_rotate
from wolfscale.mysql.binlog.header import EventType, check_checksum, parse_header
from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.replication.binlog_server import dump as binlog_server_dump
from wolfscale.replication.binlog_server.outside import OutsideReplicas
from wolfscale.replication.log.file_names import file_number


class Dump:
    """A dump as its client sees it."""

    def __init__(self, stream: trio.abc.ReceiveStream) -> None:
        self._stream = stream
        self._decoder = DumpDecoder(semi_sync=False)
        self._events: list[bytes] = []

    async def event(self) -> bytes:
        """The next event; an empty one at the dump's end."""
        with trio.fail_after(LIMIT_SECONDS):
            while not self._events and not self._decoder.ended:
                parts = self._decoder.feed(await self._stream.receive_some())
                self._events += [part.data for part in parts]
        return self._events.pop(0) if self._events else b""

    async def rest(self) -> list[bytes]:
        """All events to the dump's end."""
        found = []
        while event := await self.event():
            found.append(event)
        return found


@asynccontextmanager
async def dumped(log: MemoryLog, request: LogRequest) -> AsyncIterator[Dump]:
    client, server = trio.testing.memory_stream_pair()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(OutsideReplicas(log).serve, server, request, term=7))
        yield Dump(client)
        nursery.cancel_scope.cancel()


def printing(file: bytes, *, non_blocking: bool = True, heartbeat_seconds: float | None = None) -> LogRequest:
    return LogRequest(
        server_id=0,
        position="0-7-1",
        heartbeat_seconds=heartbeat_seconds,
        non_blocking=non_blocking,
        tool_file=file,
    )


async def test_mariadb_binlog_gets_the_file_that_it_names_and_the_cluster_s_after_it() -> None:
    log = MemoryLog()
    for sequence in range(1, 6):
        append_group(log, sequence, 10, term=7 + sequence // 4)
    log.commit()
    async with dumped(log, printing(b"binlog.000009")) as dump:
        received = await dump.rest()
    with pytest.raises(ChecksumMismatch):
        check_checksum(received[0])
    for event in received[1:]:
        check_checksum(event)
    rotates = [event for event in received if parse_header(event).type == EventType.ROTATE]
    names = [parse_rotate(event, checksum=number > 0) for number, event in enumerate(rotates)]
    assert names == ["binlog.000009", *["binlog-cluster.1000008001"] * 2]
    groups = [
        event for sequence in range(2, 6) for event in events(sequence, 10, server_id=7 + sequence // 4)
    ]
    assert [event for event in received if event in groups] == groups


async def test_file_is_as_old_as_what_it_begins_with() -> None:
    log = MemoryLog()
    for sequence in (1, 2):
        append_group(log, sequence, 10)
    log.commit()
    async with dumped(log, printing(b"x")) as dump:
        received = await dump.rest()
    assert parse_header(received[1]).type == EventType.FORMAT_DESCRIPTION
    assert parse_header(received[1]).timestamp == parse_header(events(2, 10)[0]).timestamp > 0


async def test_mariadb_binlog_gets_no_heartbeat_while_it_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(binlog_server_dump, "HEARTBEAT_SECONDS", 0.001)
    log = MemoryLog()
    append_group(log, 1, 10)
    log.commit()
    async with dumped(log, printing(b"x", non_blocking=False)) as dump:
        await trio.testing.wait_all_tasks_blocked(0.05)
        append_group(log, 2, 10)
        log.commit()
        kinds = [parse_header(await dump.event()).type for _ in range(6)]
    assert EventType.HEARTBEAT not in kinds
    assert kinds[3] == EventType.GTID


async def test_tool_that_names_no_file_and_asks_for_heartbeats_gets_them() -> None:
    log = MemoryLog()
    append_group(log, 1, 10)
    log.commit()
    async with dumped(log, printing(b"", non_blocking=False, heartbeat_seconds=0.01)) as dump:
        received = [await dump.event() for _ in range(4)]
    assert file_number(parse_rotate(received[0], checksum=False)) is not None
    assert parse_header(received[3]).type == EventType.HEARTBEAT


async def test_replica_that_leaves_while_it_is_sent_something_is_no_error() -> None:
    log = MemoryLog()
    append_group(log, 1, 10)
    log.commit()
    client, server = trio.testing.memory_stream_pair()
    request = printing(b"", non_blocking=False)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(OutsideReplicas(log).serve, server, request, term=7))
        await trio.testing.wait_all_tasks_blocked()
        # It hears nothing of this by reading, only by writing.
        client.receive_stream.close()
        append_group(log, 2, 10)
        log.commit()
