"""Groups of made-up events in a log, for tests of whatever reads them back."""

import struct

from tests.support.replication.memory_log import MemoryLog
from wolfscale.mysql.binlog.format import BinlogFormat
from wolfscale.mysql.binlog.groups import GroupAssembler
from wolfscale.mysql.binlog.header import build_event
from wolfscale.replication.log.fragments import encode_fragment, fragment_of

FORMAT = BinlogFormat(server_version="10.11.19-MariaDB-log")


def events(
    sequence: int, *sizes: int, transactional: bool = True, server_id: int = 7, thread: int | None = None
) -> list[bytes]:
    """A group: its Gtid event, row events of these sizes, and its end; as of 11.5 if it names a thread.

    One that is non-transactional is DDL without row events, else a change in a table without
    transactions.
    """
    flags2 = 0x0C if transactional else 0x08 if sizes else 0x29
    more = bytes(6) if thread is None else struct.pack("<BIx", 0x10, thread)
    gtid = build_event(
        162, struct.pack("<QIB", sequence, 0, flags2) + more, server_id=server_id, timestamp=sequence
    )
    rows = [build_event(23, bytes((sequence & 0xFF,)) * size, server_id=server_id) for size in sizes]
    if transactional:
        end = build_event(16, struct.pack("<Q", 1), server_id=server_id, end_position=sequence * 100)
    else:
        sql = (
            struct.pack("<IIBHH", 1, 0, 1, 0, 0)
            + b"t\0"
            + (b"COMMIT" if sizes else b"CREATE TABLE a (i INT)")
        )
        end = build_event(2, sql, server_id=server_id, end_position=sequence * 100)
    return [gtid, *rows, end]


def marker(thread: int, sql: bytes = b"SAVEPOINT `wolfscale_commit`") -> bytes:
    """Build the Query event of a connection's commit marker."""
    return build_event(2, struct.pack("<IIBHH", thread, 0, 1, 0, 0) + b"t\0" + sql, server_id=7)


def append_events(
    log: MemoryLog, group: list[bytes], *, term: int = 7, slice_bytes: int = 1 << 20, file: str = "bin.000001"
) -> None:
    """Append the group that consists of these events."""
    assembler = GroupAssembler(slice_bytes=slice_bytes, file=file)
    for event in group:
        for piece in assembler.receive(event):
            log.append(encode_fragment(fragment_of(piece, FORMAT)), term=term)


def fragments(
    sequence: int,
    *sizes: int,
    transactional: bool = True,
    server_id: int = 7,
    slice_bytes: int = 1 << 20,
    binlog_format: BinlogFormat = FORMAT,
    thread: int | None = None,
) -> list[bytes]:
    """The entries' data of a group."""
    assembler = GroupAssembler(slice_bytes=slice_bytes, file="bin.000001")
    slices = []
    for event in events(sequence, *sizes, transactional=transactional, server_id=server_id, thread=thread):
        if len(event) < 1 << 20:
            slices += assembler.receive(event)
            continue
        slices += assembler.receive(event[:1000], first=True, last=False)
        slices += assembler.receive(event[1000:], first=False, last=True)
    return [encode_fragment(fragment_of(piece, binlog_format)) for piece in slices]


def append_group(
    log: MemoryLog,
    sequence: int,
    *sizes: int,
    term: int = 7,
    transactional: bool = True,
    thread: int | None = None,
) -> int:
    """Append a whole group and return the index of its last fragment."""
    index = 0
    for data in fragments(sequence, *sizes, transactional=transactional, server_id=term, thread=thread):
        index = log.append(data, term=term)
    return index
