"""A log as primaries fill it, with made-up events at their right positions, and what a reader gets of it."""

import struct
from functools import partial

import trio
import trio.testing

from tests.support.replication.logged_groups import FORMAT
from tests.support.replication.memory_log import MemoryLog
from wolfscale.mysql.binlog.dump import DumpDecoder
from wolfscale.mysql.binlog.groups import GroupAssembler
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import HEADER_POSITIONS, EventType, build_event
from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.mysql.binlog.primary_dump import Checkpoint
from wolfscale.replication.binlog_server.outside import OutsideReplicas
from wolfscale.replication.log.file_names import file_name, first_file
from wolfscale.replication.log.fragments import (
    checkpoint_fragment,
    decode_fragment,
    encode_fragment,
    fragment_of,
)

NOOP = 1
HEAD_BYTES, CHECKPOINT_BYTES = 300, 52


class WrittenBinlog:
    """Writes to a log; `starts` has each valid position with the number of `events` before it."""

    def __init__(self) -> None:
        self.log = MemoryLog()
        self.events: list[bytes] = []
        self.starts: dict[tuple[str, int], int] = {}
        self.term = self.sequence = self.offset = 0
        self.file = ""
        self.promote()

    @property
    def position(self) -> tuple[str, int]:
        return self.file, self.offset

    @property
    def gtid(self) -> Gtid:
        return Gtid(domain=0, server_id=self.term, sequence=self.sequence)

    def promote(self, file: str = "") -> None:
        """Begin a term with its marker row."""
        self.term += 1
        self.log.append(b"", term=self.term, kind=NOOP)
        self._begin_file(file or file_name(first_file(self.term)))
        self.commit(10)

    def rotate(self) -> None:
        base, _, number = self.file.rpartition(".")
        self._begin_file(f"{base}.{int(number) + 1:06d}")
        self.checkpoint()

    def checkpoint(self) -> None:
        self.offset += CHECKPOINT_BYTES
        checkpoint = Checkpoint(file=self.file, end_position=self.offset)
        self.log.append(encode_fragment(checkpoint_fragment(checkpoint, self.gtid, FORMAT)), term=self.term)
        self.starts[self.position] = len(self.events)
        self.log.commit()

    def commit(self, *sizes: int) -> None:
        """Write a transaction with row events of these sizes, in fragments of 100 bytes."""
        for data in self.write(*sizes):
            self.log.append(data, term=self.term)
        self.log.commit()

    def write(self, *sizes: int) -> list[bytes]:
        """The same, not logged; returns the fragments."""
        self.sequence += 1
        assembler = GroupAssembler(slice_bytes=100, file=self.file)
        slices = []
        self.starts[self.position] = len(self.events)
        for kind, body in (
            (EventType.GTID, struct.pack("<QIB6x", self.sequence, 0, 0x0C)),
            *((EventType.WRITE_ROWS, bytes(size)) for size in sizes),
            (EventType.XID, bytes(8)),
        ):
            self.offset += 23 + len(body)
            end = self.offset % HEADER_POSITIONS
            event = build_event(kind, body, server_id=self.term, timestamp=self.sequence, end_position=end)
            self.events.append(event)
            self.starts[self.position] = len(self.events)
            slices += assembler.receive(event)
        *fragments, last = (encode_fragment(fragment_of(piece, FORMAT)) for piece in slices)
        whole = struct.pack("<Q", self.offset)  # the assembler has not seen the first 4 GiB of a long file
        last = last[:24] + whole + last[32:]
        assert decode_fragment(last).end_position == self.offset
        return [*fragments, last]

    def _begin_file(self, name: str) -> None:
        self.file, self.offset = name, HEAD_BYTES
        self.starts[name, 4] = len(self.events)


async def dump_of(log: MemoryLog, **request: object) -> list[bytes]:
    """All events that a reader gets up to the log's end; raises the error that it gets instead."""
    return [part.data for part in DumpDecoder(semi_sync=False).feed(await packets_of(log, **request))]


async def packets_of(log: MemoryLog, **request: object) -> bytes:
    """Return all bytes that a reader gets until its connection ends."""
    defaults = {"server_id": 1000001, "position": "", "heartbeat_seconds": None, "non_blocking": True}
    client, server = trio.testing.memory_stream_pair()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(
            partial(OutsideReplicas(log).serve, server, LogRequest(**defaults | request), term=7)
        )
    await server.aclose()
    return b"".join([chunk async for chunk in client])
