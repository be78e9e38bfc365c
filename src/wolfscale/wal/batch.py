"""A segment file consists of a header followed by batches, each with its own header. See DESIGN.md.

All integers are little-endian. Checksums are CRC-32 (zlib's). A batch header's checksum also covers the
segment's number and the batch's offset, so a batch is valid only at the position that it was written for.
Neither a block that the file system misplaced nor a log stored as a record's data can pass for a batch.

    segment header, 32 bytes   magic 8, checksum u32, version u16, 0 u16, number u64, created_ms u64
    batch header, 64 bytes     magic 4, checksum u32 (of number, offset and what follows), body checksum u32,
                               flags u8, 0 u8, 0 u16, stored_bytes u32, raw_bytes u32, count u32, kinds u32,
                               append u64, first_index u64, previous_key u64, last_key u64
    body                       stored_bytes bytes, LZ4 block or uncompressed
"""

import struct
from collections.abc import Callable, Sequence
from enum import IntEnum
from zlib import crc32

import lz4.block
import msgspec

from wolfscale.wal.record import HEAD_BYTES, Record, decode_body, encode_body

SEGMENT_MAGIC = b"WolfWAL\n"
BATCH_MAGIC = b"\xf5WB1"
VERSION = 1

_SEGMENT_HEADER = struct.Struct("<8sIHHQQ")
_BATCH_HEADER = struct.Struct("<4sIIBBHIIIIQQQQ")
_PLACE = struct.Struct("<QQ")
_CHECKED_FROM = 8

SEGMENT_HEADER_BYTES = _SEGMENT_HEADER.size
BATCH_HEADER_BYTES = _BATCH_HEADER.size

BATCH_RAW_BYTES = 256 << 10
"""A batch holds at most this many uncompressed bytes, unless it is a single larger record.

Reading one record means decompressing its whole batch, and LZ4 gains little beyond 64 KiB.
"""


class BatchFlags(IntEnum):
    """These flags describe a batch; combining them gives an ordinary integer."""

    COMPRESSED = 1
    """The batch's body is an LZ4 block."""
    STARTS_APPEND = 2
    """The batch is the first of its append, so all earlier bytes were synced before it was written."""
    SUMMARY = 4
    """The batch is the segment's last, and holds the summary (`summary.py`) instead of records."""


class BatchHeader(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A batch header describes a batch's position, size and records."""

    offset: int
    """The batch's header begins at this offset in its segment."""
    flags: int
    stored_bytes: int
    """The batch's body takes this many bytes in the file."""
    raw_bytes: int
    """The batch's body takes this many bytes after decompression."""
    body_checksum: int
    count: int
    kinds: int
    """Bit k is set if the batch holds a record of kind k; bit 31 stands for all kinds from 31 on."""
    append: int
    """The batch belongs to this append (one write, one sync); appends are numbered consecutively."""
    first_index: int
    previous_key: int
    """This is the greatest key in the log before the batch, or 0 if there is none."""
    last_key: int
    """This is the greatest key in the log up to and including the batch."""

    @property
    def end(self) -> int:
        """Return the offset of the first byte after the batch."""
        return self.offset + BATCH_HEADER_BYTES + self.stored_bytes

    @property
    def last_index(self) -> int:
        """Return the index of the batch's last record."""
        return self.first_index + self.count - 1

    @property
    def is_summary(self) -> bool:
        """Return whether the batch is the summary that closes its segment."""
        return bool(self.flags & BatchFlags.SUMMARY)


def kind_bit(kind: int) -> int:
    """Return the bit that represents a record kind in `BatchHeader.kinds`."""
    return 1 << (kind if kind < 31 else 31)


def encode_segment_header(number: int, created_ms: int) -> bytes:
    """Encode the header of segment `number`, created at `created_ms` (milliseconds since 1970)."""
    checksum = crc32(_SEGMENT_HEADER.pack(SEGMENT_MAGIC, 0, VERSION, 0, number, created_ms))
    return _SEGMENT_HEADER.pack(SEGMENT_MAGIC, checksum, VERSION, 0, number, created_ms)


def decode_segment_header(data: bytes, number: int) -> int:
    """Validate a segment's header and return its creation time in milliseconds since 1970.

    Raises:
        ValueError: the bytes are not a valid header of segment `number`; the message says why.
    """
    if len(data) < SEGMENT_HEADER_BYTES:
        raise ValueError(f"the segment ends after {len(data)} bytes, within its header")
    magic, checksum, version, _, found, created_ms = _SEGMENT_HEADER.unpack_from(data)
    if magic != SEGMENT_MAGIC:
        raise ValueError("this is not the header of a segment")
    if checksum != crc32(_SEGMENT_HEADER.pack(magic, 0, version, 0, found, created_ms)):
        raise ValueError("the segment's header does not match its checksum")
    if version != VERSION:
        raise ValueError(f"the segment has format {version}, this program knows {VERSION}")
    if found != number:
        raise ValueError(f"the segment's header belongs to segment {found}")
    return int(created_ms)


def encode_batch(
    *,
    number: int,
    offset: int,
    flags: int,
    raw: bytes,
    compress: bool,
    count: int,
    kinds: int,
    append: int,
    first_index: int,
    previous_key: int,
    last_key: int,
) -> tuple[BatchHeader, bytes]:
    """Encode a batch for `offset` in segment `number`, and return its header and its bytes."""
    stored = raw
    if compress:
        compressed = lz4.block.compress(raw, store_size=False)
        if len(compressed) < len(raw):
            stored = compressed
            flags |= BatchFlags.COMPRESSED
    body_checksum = crc32(stored)
    checked = _BATCH_HEADER.pack(
        BATCH_MAGIC, 0, body_checksum, flags, 0, 0, len(stored), len(raw), count, kinds,
        append, first_index, previous_key, last_key,
    )[_CHECKED_FROM:]  # fmt: skip
    checksum = crc32(checked, crc32(_PLACE.pack(number, offset)))
    header = BatchHeader(
        offset=offset,
        flags=flags,
        stored_bytes=len(stored),
        raw_bytes=len(raw),
        body_checksum=body_checksum,
        count=count,
        kinds=kinds,
        append=append,
        first_index=first_index,
        previous_key=previous_key,
        last_key=last_key,
    )
    return header, b"".join((BATCH_MAGIC, checksum.to_bytes(4, "little"), checked, stored))


def decode_batch_header(data: bytes | memoryview, at: int, number: int, offset: int) -> BatchHeader | None:
    """Decode the batch header at `data[at:]`; return None unless it is valid for this segment and offset."""
    if len(data) - at < BATCH_HEADER_BYTES or data[at : at + 4] != BATCH_MAGIC:
        return None
    checked = data[at + _CHECKED_FROM : at + BATCH_HEADER_BYTES]
    (
        _, checksum, body_checksum, flags, _, _, stored, raw, count, kinds, append, first, previous, last
    ) = _BATCH_HEADER.unpack_from(data, at)  # fmt: skip
    if checksum != crc32(checked, crc32(_PLACE.pack(number, offset))):
        return None
    return BatchHeader(
        offset=offset,
        flags=flags,
        stored_bytes=stored,
        raw_bytes=raw,
        body_checksum=body_checksum,
        count=count,
        kinds=kinds,
        append=append,
        first_index=first,
        previous_key=previous,
        last_key=last,
    )


def decode_batch_body(header: BatchHeader, stored: bytes) -> bytes:
    """Verify the checksum of a batch's body and return the body decompressed.

    Raises:
        ValueError: the body does not match its header; the message says why.
    """
    if len(stored) < header.stored_bytes:
        raise ValueError(f"a batch of {header.stored_bytes} bytes ends after {len(stored)}")
    if crc32(stored) != header.body_checksum:
        raise ValueError("a batch does not match its checksum")
    if not header.flags & BatchFlags.COMPRESSED:
        return stored
    try:
        raw: bytes = lz4.block.decompress(stored, uncompressed_size=header.raw_bytes)
    except lz4.block.LZ4BlockError as error:
        raise ValueError("a batch cannot be decompressed") from error
    if len(raw) != header.raw_bytes:
        raise ValueError(f"a batch of {header.raw_bytes} bytes decompresses to {len(raw)}")
    return raw


def decode_batch(header: BatchHeader, stored: bytes) -> list[Record]:
    """Decode the records of a batch.

    Raises:
        ValueError: the body does not match its header; the message says why.
    """
    return decode_body(decode_batch_body(header, stored), header.first_index, header.count)


def encode_append(
    records: Sequence[Record],
    *,
    number: int,
    offset: int,
    append: int,
    previous_key: int,
    compress: bool,
    is_compressed: Callable[[Record], bool],
) -> tuple[list[BatchHeader], bytes]:
    """Encode the records of one append as batches that begin at `offset` in segment `number`.

    Returns:
        the batches' headers, and the concatenated bytes of all batches.
    """
    headers = []
    parts = []
    start = 0
    flags = int(BatchFlags.STARTS_APPEND)
    while start < len(records):
        end = start
        size = 0
        kinds = 0
        last_key = previous_key
        while end < len(records):
            record = records[end]
            size += len(record.data) + HEAD_BYTES
            if size > BATCH_RAW_BYTES and end > start:
                break
            kinds |= kind_bit(record.kind)
            last_key = record.key or last_key
            end += 1
        header, data = encode_batch(
            number=number,
            offset=offset,
            flags=flags,
            raw=encode_body(records[start:end]),
            compress=compress and not all(map(is_compressed, records[start:end])),
            count=end - start,
            kinds=kinds,
            append=append,
            first_index=records[start].index,
            previous_key=previous_key,
            last_key=last_key,
        )
        headers.append(header)
        parts.append(data)
        offset += len(data)
        start = end
        previous_key = last_key
        flags = 0
    return headers, b"".join(parts)
