"""Fragments: what the log's entries hold of event groups.

A group's events, joined, are cut into slices of at most 1 MiB, and each slice becomes one entry with a small
header. A group is there when its last fragment is; one whose end never came is skipped by readers, which
notice because the next fragment has number 0.

A checkpoint is a position between two groups that the primary may have reported to a client. It is logged as
a first fragment without events that has a file and an end position, and the GTID of the group before it. To
whatever reads groups, release 0.1.0 included, it is a group whose end never came.

Layout, little-endian:

    version       u8   = 1
    flags         u8   LAST 1, PLAIN 2 (last fragment only), see `_Flag`
    flags2        u8   of the group's Gtid event
    file length   u8   bytes of the binlog file's name; 0 unless LAST, or a checkpoint
    domain        u32
    server id     u32
    sequence      u64
    number        u32  0 for the first fragment of the group
    end position   u64  where the group ends in the primary's binlog file; 0 unless LAST, or a checkpoint
    file          the binlog file's name
    -- in the first fragment only, so that every group can be read by itself:
    version length u8, server version: what the Format Description event of the primary said
    lengths length u8, post-header lengths; none where they are the usual ones
    -- then the slice
"""

import functools
import struct
from enum import IntFlag

import msgspec

from wolfscale.mysql.binlog.format import POST_HEADER_LENGTHS, BinlogFormat
from wolfscale.mysql.binlog.groups import SLICE_BYTES, GroupSlice
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.primary_dump import Checkpoint
from wolfscale.replication.errors import FragmentDamaged

VERSION = 1
MAX_SLICE_BYTES = SLICE_BYTES
_HEAD = struct.Struct("<BBBBIIQIQ")
_HEAD_BYTES = _HEAD.size
_read_key = struct.Struct("<BB10xQ").unpack_from
"""Of a head: version, flags, and the GTID's sequence."""
_MAX_NAME = 255
_COPIED_BYTES = 4096
"""A view of a shorter body would cost more than its copy."""


class _Flag(IntFlag):
    LAST = 1
    PLAIN = 2


_LAST = int(_Flag.LAST)
_PLAIN = int(_Flag.PLAIN)


class Fragment(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """One entry's part of an event group.

    Attributes:
        gtid: the group's id.
        flags2: the bits of its Gtid event.
        number: 0 for the group's first fragment, and so on.
        is_last: the group is complete with this one.
        plain: the group is a plain transaction; known, and set, in the last fragment only.
        file: the primary's binlog file; in the last fragment only, and in a checkpoint.
        end_position: where the group ends there; likewise.
        format: the format of the events; in the first fragment only.
        body: the slice; where it was decoded and is long, a view of the entry's data.
    """

    gtid: Gtid
    flags2: int
    number: int
    is_last: bool
    plain: bool = False
    file: str = ""
    end_position: int = 0
    format: BinlogFormat | None = None
    body: bytes | memoryview


def fragment_of(piece: GroupSlice, binlog_format: BinlogFormat) -> Fragment:
    """The fragment for a slice of a group whose events have this format."""
    end = piece.end
    return Fragment(
        gtid=piece.gtid,
        flags2=piece.flags2,
        number=piece.number,
        is_last=end is not None,
        plain=end is not None and end.plain,
        file=end.file if end is not None else "",
        end_position=end.end_position if end is not None else 0,
        format=binlog_format if piece.number == 0 else None,
        body=piece.data,
    )


def checkpoint_fragment(checkpoint: Checkpoint, after: Gtid, binlog_format: BinlogFormat) -> Fragment:
    """Return the fragment for a checkpoint that follows a group."""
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
    """The fragment as an entry's data.

    Raises:
        ValueError: a name is longer than 255 bytes, or a first fragment has no format.
    """
    gtid = fragment.gtid
    file = _encode_file(fragment.file)
    flags = (_LAST if fragment.is_last else 0) | (_PLAIN if fragment.plain else 0)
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


def decode_fragment(data: bytes) -> Fragment:
    """Read an entry's data; a long body is a view of it, not a copy.

    Raises:
        FragmentDamaged: it is no fragment, or one of a version that is not known.
    """
    size = len(data)
    if size < _HEAD_BYTES:
        raise FragmentDamaged(f"an entry of {size} bytes is too short to be a fragment")
    version, flags, flags2, file_length, domain, server_id, sequence, number, end_position = (
        _HEAD.unpack_from(data)
    )
    if version != VERSION:
        raise FragmentDamaged(
            f"a fragment has version {version}, this node knows {VERSION}: a newer WolfScale wrote it, so "
            "update this node"
        )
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
        plain=flags & _PLAIN != 0,
        file=file,
        end_position=end_position,
        format=binlog_format,
        body=data[start:] if size < _COPIED_BYTES else memoryview(data)[start:],
    )


@functools.lru_cache(maxsize=16)
def _decode_origin(raw: bytes, file_length: int) -> tuple[str, BinlogFormat | None]:
    """The file's name and the format behind it, if there is one: most groups have those of the last."""
    file, rest = raw[:file_length].decode(errors="surrogateescape"), raw[file_length:]
    return file, _decode_format(rest) if rest else None


@functools.lru_cache(maxsize=16)
def _decode_format(raw: bytes) -> BinlogFormat:
    version_end = 1 + raw[0]
    return BinlogFormat(
        server_version=raw[1:version_end].decode(errors="surrogateescape"),
        post_header_lengths=raw[version_end + 1 :] or POST_HEADER_LENGTHS,
    )


def sequence_of(data: bytes) -> int:
    """The GTID sequence of the group that an entry completes; 0 when it completes none.

    It is the entry's key in the log on disk. Only entries of events may be asked about.
    """
    if len(data) < _HEAD_BYTES:
        return 0
    version, flags, sequence = _read_key(data)
    return int(sequence) if version == VERSION and flags & _LAST else 0
