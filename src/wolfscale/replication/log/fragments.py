"""A fragment is the part of a binlog event group that one log entry holds.

A group's events are concatenated and cut into slices of at most 1 MiB. Each slice becomes one entry with a
small header. A group is complete when its last fragment is in the log. Readers skip a group whose end never
came; they notice it because the next fragment has number 0.

A checkpoint is a position between two groups that the primary may have reported to a client. It is logged as
a first fragment without events that has a file, an end position, and the GTID of the group before it. Every
reader of groups, release 0.1.0 included, skips it as a group whose end never came. The marks of
sequences are logged in a similar way; see `marks`.

The layout is little-endian:

    version       u8   1, or 2 if the slice is compressed
    flags         u8   LAST 1, TRANSACTIONAL 2 (last fragment only), see `_Flag`
    flags2        u8   the flags of the group's Gtid event
    file length   u8   bytes of the binlog file's name; 0 unless LAST, or a checkpoint
    domain        u32
    server id     u32
    sequence      u64
    number        u32  0 for the first fragment of the group
    end position  u64  where the group ends in the primary's binlog file; 0 unless LAST, or a checkpoint
    file          the binlog file's name
    -- in the first fragment only, so that every group can be read by itself:
    version length u8, the server version from the primary's Format Description event
    lengths length u8, the post-header lengths; empty if they are the usual ones
    -- then the slice

In version 2 the slice is one LZ4 block, which decompresses to exactly 1 MiB. Only the fragments between a
group's first and last can have this version. Releases up to 0.5.0 refuse to decode it, but would silently
miss the end of a group in it.
"""

import functools
import struct
from enum import IntFlag

import lz4.block
import msgspec

from wolfscale.mysql.binlog.events import GroupFlag
from wolfscale.mysql.binlog.format import POST_HEADER_LENGTHS, BinlogFormat
from wolfscale.mysql.binlog.groups import SLICE_BYTES, GroupSlice
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.primary_dump import Checkpoint
from wolfscale.replication.errors import FragmentDamaged
from wolfscale.replication.log.interface import EVENTS, LogEntry

VERSION = 1
COMPRESSED_VERSION = 2
_COMPRESSED_PREFIX = bytes((COMPRESSED_VERSION,))
MAX_SLICE_BYTES = SLICE_BYTES
_HEAD = struct.Struct("<BBBBIIQIQ")
_HEAD_BYTES = _HEAD.size
_read_key = struct.Struct("<BB10xQ").unpack_from
"""This function unpacks only the version, the flags and the GTID sequence from a fragment's header."""
_MAX_NAME = 255
_COPIED_BYTES = 4096
"""A fragment below this size has its body copied, because a memoryview would cost more than the copy."""
_SAMPLE_BYTES = 16 << 10
"""A slice is compressed if this much of it shrinks to half.

Compressing takes the time of the leader's event loop, which regains it only by sending far fewer bytes.
"""


class _Flag(IntFlag):
    LAST = 1
    TRANSACTIONAL = 2


_LAST = int(_Flag.LAST)
_TRANSACTIONAL = int(_Flag.TRANSACTIONAL)
_STATEMENT = int(GroupFlag.STANDALONE | GroupFlag.DDL)


class Fragment(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A fragment is the part of an event group that one log entry holds.

    Attributes:
        gtid: the group's GTID.
        flags2: the flags of the group's Gtid event.
        number: the fragment's place in the group, from 0.
        is_last: true if this fragment completes the group.
        transactional: true if the group is transactional; known and set in the last fragment only.
        file: the primary's binlog file; set in the last fragment and in a checkpoint only.
        end_position: the group's end offset in that file; set only where `file` is set.
        format: the binlog format of the events; set in the first fragment only.
        body: the slice of events; a long decoded slice is a view of the entry's data.
    """

    gtid: Gtid
    flags2: int
    number: int
    is_last: bool
    transactional: bool = False
    file: str = ""
    end_position: int = 0
    format: BinlogFormat | None = None
    body: bytes | memoryview


def fragment_of(piece: GroupSlice, binlog_format: BinlogFormat) -> Fragment:
    """Return the fragment for a slice of a group whose events have the given binlog format."""
    end = piece.end
    return Fragment(
        gtid=piece.gtid,
        flags2=piece.flags2,
        number=piece.number,
        is_last=end is not None,
        transactional=end is not None and end.transactional,
        file=end.file if end is not None else "",
        end_position=end.end_position if end is not None else 0,
        format=binlog_format if piece.number == 0 else None,
        body=piece.data,
    )


def checkpoint_fragment(checkpoint: Checkpoint, after: Gtid, binlog_format: BinlogFormat) -> Fragment:
    """Return the fragment that records a binlog checkpoint after the group `after`."""
    return Fragment(
        gtid=after,
        flags2=0,
        number=0,
        is_last=False,
        file=checkpoint.file,
        end_position=checkpoint.end_position,
        format=binlog_format,
        body=b"",
    )


def encode_fragment(fragment: Fragment) -> bytes:
    """Encode a fragment as the data of a log entry.

    Raises:
        ValueError: a name is longer than 255 bytes, or a first fragment has no format.
    """
    gtid = fragment.gtid
    file = _encode_file(fragment.file)
    flags = (_LAST if fragment.is_last else 0) | (_TRANSACTIONAL if fragment.transactional else 0)
    head = _HEAD.pack(
        VERSION,
        flags,
        fragment.flags2,
        len(file),
        gtid.domain,
        gtid.server_id,
        gtid.sequence,
        fragment.number,
        fragment.end_position,
    )
    if fragment.number:
        return b"".join((head, file, fragment.body))
    if fragment.format is None:
        raise ValueError(f"the first fragment of {gtid} has no format")
    return b"".join((head, file, _encode_format(fragment.format), fragment.body))


def encode_compressed(fragment: Fragment) -> bytes:
    """Encode a fragment with its slice compressed, if that pays and it is not its group's first or last."""
    if not fragment.number or fragment.is_last or len(fragment.body) != MAX_SLICE_BYTES:
        return encode_fragment(fragment)
    sample = fragment.body[:_SAMPLE_BYTES]
    if len(lz4.block.compress(sample)) > _SAMPLE_BYTES // 2:
        return encode_fragment(fragment)
    head = encode_fragment(msgspec.structs.replace(fragment, body=b""))
    return b"".join((_COMPRESSED_PREFIX, head[1:], lz4.block.compress(fragment.body, store_size=False)))


def is_compressed(entry: LogEntry) -> bool:
    """Return whether a log entry is a fragment with a compressed slice."""
    return entry.data.startswith(_COMPRESSED_PREFIX) and entry.kind == EVENTS


@functools.lru_cache(maxsize=16)
def _encode_file(name: str) -> bytes:
    file = name.encode(errors="surrogateescape")
    if len(file) > _MAX_NAME:
        raise ValueError(f"the binlog file name {name!r} is too long")
    return file


@functools.lru_cache(maxsize=16)
def _encode_format(binlog_format: BinlogFormat) -> bytes:
    version = binlog_format.server_version.encode(errors="surrogateescape")
    lengths = binlog_format.post_header_lengths
    if lengths == POST_HEADER_LENGTHS:
        lengths = b""
    if len(version) > _MAX_NAME or len(lengths) > _MAX_NAME:
        raise ValueError(f"the binlog format of server version {binlog_format.server_version!r} is too long")
    return b"".join((bytes((len(version),)), version, bytes((len(lengths),)), lengths))


def decode_fragment(data: bytes, *, decompress: bool = True) -> Fragment:
    """Decode a log entry's data into a fragment; a long body is a view of the data, not a copy.

    Args:
        data: the entry's data.
        decompress: with False, a compressed fragment gets an empty body.

    Raises:
        FragmentDamaged: the data is not a fragment, or has an unknown version.
    """
    size = len(data)
    if size < _HEAD_BYTES:
        raise FragmentDamaged(f"an entry of {size} bytes is too short to be a fragment")
    version, flags, flags2, file_length, domain, server_id, sequence, number, end_position = (
        _HEAD.unpack_from(data)
    )
    if version != VERSION:
        if version != COMPRESSED_VERSION:
            raise FragmentDamaged(
                f"a fragment has version {version}, this node knows {VERSION} and {COMPRESSED_VERSION}: a "
                "newer WolfScale wrote it, so upgrade this node"
            )
        gtid = Gtid(domain=domain, server_id=server_id, sequence=sequence)
        name = f"the compressed fragment {number} of group {gtid}"
        if not number or flags or file_length or end_position:
            raise FragmentDamaged(f"{name} is damaged: it has the header of a first or last fragment")
        body = _decompress(memoryview(data)[_HEAD_BYTES:], name) if decompress else b""
        return Fragment(gtid=gtid, flags2=flags2, number=number, is_last=False, body=body)
    start = _HEAD_BYTES + file_length
    if number == 0:
        try:
            start += 1 + data[start]
            start += 1 + data[start]
        except IndexError:
            raise FragmentDamaged("a fragment ends within its format") from None
    if start > size:
        raise FragmentDamaged(f"a fragment of {size} bytes is shorter than the lengths in it")
    file, binlog_format = _decode_origin(data[_HEAD_BYTES:start], file_length)
    return Fragment(
        gtid=Gtid(domain=domain, server_id=server_id, sequence=sequence),
        flags2=flags2,
        number=number,
        is_last=flags & _LAST != 0,
        transactional=flags & _TRANSACTIONAL != 0,
        file=file,
        end_position=end_position,
        format=binlog_format,
        body=data[start:] if size < _COPIED_BYTES else memoryview(data)[start:],
    )


def _decompress(block: memoryview, name: str) -> memoryview:
    try:
        body = lz4.block.decompress(block, uncompressed_size=MAX_SLICE_BYTES)
    except lz4.block.LZ4BlockError as error:
        raise FragmentDamaged(
            f"{name} is damaged: it is not an LZ4 block of {MAX_SLICE_BYTES} bytes"
        ) from error
    if len(body) != MAX_SLICE_BYTES:
        raise FragmentDamaged(f"{name} is damaged: it holds {len(body)} bytes instead of {MAX_SLICE_BYTES}")
    return memoryview(body)


@functools.lru_cache(maxsize=16)
def _decode_origin(raw: bytes, file_length: int) -> tuple[str, BinlogFormat | None]:
    """Decode a fragment's file name and optional binlog format, which rarely change between groups."""
    file, rest = raw[:file_length].decode(errors="surrogateescape"), raw[file_length:]
    return file, _decode_format(rest) if rest else None


@functools.lru_cache(maxsize=16)
def _decode_format(raw: bytes) -> BinlogFormat:
    version_end = 1 + raw[0]
    return BinlogFormat(
        server_version=raw[1:version_end].decode(errors="surrogateescape"),
        post_header_lengths=raw[version_end + 1 :] or POST_HEADER_LENGTHS,
    )


def sequence_of_statement(data: bytes) -> int:
    """Return what `sequence_of` does if the group is DDL or another single statement, or else 0."""
    return sequence_of(data) if len(data) > 2 and data[2] & _STATEMENT else 0


def sequence_of(data: bytes) -> int:
    """Return the GTID sequence of the group that an entry completes, or 0 if it completes none.

    The sequence is the entry's key in the log on disk. The entry must be of the kind `EVENTS`.
    """
    if len(data) < _HEAD_BYTES:
        return 0
    version, flags, sequence = _read_key(data)
    return int(sequence) if version == VERSION and flags & _LAST else 0
