"""This module defines a log record and the encoding of records in a batch's body.

Before compression, a batch's body holds a little-endian header for each record (term u64, key u64, length
u32, kind u8: 21 bytes), then the records' data in the same order. Indexes follow from the batch's first
index.
"""

import struct
from collections.abc import Sequence

import msgspec

_HEAD = struct.Struct("<QQIB")

HEAD_BYTES = _HEAD.size
"""Each record takes this many bytes in a batch's body, in addition to its data."""

MAX_DATA_BYTES = 1 << 30
"""The log accepts at most this many bytes of data in one record; Raft's entries are far smaller."""


class Record(msgspec.Struct, frozen=True, gc=False):
    """A record is the log's unit of storage; only the log's owner interprets its kind, key and data."""

    index: int
    """Record indexes are consecutive along the log, and are at least 1."""
    term: int
    kind: int
    """A record's kind is a number from 0 to 255; `Wal.of_kind` finds the records of a rare kind quickly."""
    key: int
    """Keys strictly increase along the log, except that 0 means that the record has no key."""
    data: bytes


def encode_body(records: Sequence[Record]) -> bytes:
    """Encode records as the uncompressed body of a batch."""
    pack = _HEAD.pack
    parts = [pack(record.term, record.key, len(record.data), record.kind) for record in records]
    parts.extend([record.data for record in records])
    return b"".join(parts)


def term_changes(body: bytes, first_index: int, count: int) -> list[tuple[int, int]]:
    """Return the index and term of a batch's first record, and of each record that starts a new term.

    Raises:
        ValueError: the records' lengths do not add up to the body's length.
    """
    end = offset = count * HEAD_BYTES
    changes: list[tuple[int, int]] = []
    last = -1
    for index, (term, _, length, _) in enumerate(_HEAD.iter_unpack(body[:offset]), first_index):
        end += length
        if term != last:
            changes.append((index, term))
            last = term
    if offset > len(body) or end != len(body):
        raise ValueError(f"the records of a body of {len(body)} bytes end at {end}")
    return changes


def decode_body(body: bytes, first_index: int, count: int) -> list[Record]:
    """Decode the records from the uncompressed body of a batch.

    Raises:
        ValueError: the records' lengths do not add up to the body's length.
    """
    offset = count * HEAD_BYTES
    if offset > len(body):
        raise ValueError(f"a body of {len(body)} bytes cannot hold {count} records")
    records = []
    for index, (term, key, length, kind) in enumerate(_HEAD.iter_unpack(body[:offset]), first_index):
        end = offset + length
        records.append(Record(index, term, kind, key, body[offset:end]))
        offset = end
    if offset != len(body):
        raise ValueError(f"the records of a body of {len(body)} bytes end at {offset}")
    return records
