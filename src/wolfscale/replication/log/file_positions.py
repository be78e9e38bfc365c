"""This module finds binlog files and positions in the committed log.

The last fragment of each group records the file and position at which the group ends, and so does each
checkpoint (see `fragments`). Positions rise along the log, so a binary search reads only a few dozen entries.
"""

from bisect import bisect_left
from typing import NamedTuple

import msgspec

from wolfscale.replication.log.file_names import file_number, number_for_readers
from wolfscale.replication.log.fragments import decode_fragment
from wolfscale.replication.log.interface import EVENTS, ReplicatedLog
from wolfscale.replication.log.positions import newest_group

RECENT_GROUPS = 256


class FilePosition(NamedTuple):
    """A file position is a place in the cluster's binlog; positions compare in binlog order.

    Attributes:
        file: the file's number; see `file_names`.
        offset: bytes from the beginning of the file.
    """

    file: int
    offset: int


class Boundary(msgspec.Struct, frozen=True, kw_only=True):
    """A boundary is the end of an event group or of a binlog checkpoint.

    Attributes:
        position: the boundary's file and offset in the binlog.
        index: the index of the log entry that records the boundary.
        ends_group: true if a group ends at the boundary.
        is_unique: true if the file name is unique in the cluster, so that the position is unambiguous.
    """

    position: FilePosition
    index: int
    ends_group: bool
    is_unique: bool


def newest_boundary(log: ReplicatedLog, index: int) -> Boundary | None:
    """Return the newest group or checkpoint end up to a committed index, or None if the log has none."""
    while index >= log.first_index:
        [entry] = log.read(index, index, 1)
        if entry.kind == EVENTS:
            fragment = decode_fragment(entry.data)
            if fragment.file:
                return Boundary(
                    position=FilePosition(
                        number_for_readers(fragment.file, entry.term), fragment.end_position
                    ),
                    index=index,
                    ends_group=fragment.is_last,
                    is_unique=file_number(fragment.file) is not None,
                )
            index -= fragment.number  # the group's earlier fragments have no file name either
        index -= 1
    return None


def newest_position(log: ReplicatedLog, index: int) -> FilePosition:
    """Return the binlog position that the log has reached at a committed index, or (0, 0) if it has none."""
    boundary = newest_boundary(log, index)
    return boundary.position if boundary is not None else FilePosition(0, 0)


def sequence_ending_at(log: ReplicatedLog, position: FilePosition) -> int:
    """Return the GTID sequence of the recent group that ends at a binlog position, or 0 if none does.

    Any other position that the primary shows may lie beyond a commit that still waits (MARIADB.md, 39.1).
    """
    index = log.commit_index
    for _ in range(RECENT_GROUPS):
        if (group := newest_group(log, index)) is None:
            break
        if (end := newest_position(log, group[1])) <= position:
            return group[0].sequence if end == position else 0
        index = group[1] - 1
    return 0


def first_index_at(log: ReplicatedLog, position: FilePosition) -> int:
    """Return the log index of the first group or checkpoint that ends at or after a binlog position.

    The result is above the commit index if there is no such entry.
    """
    indexes = range(log.first_index, log.commit_index + 1)
    return indexes.start + bisect_left(indexes, position, key=lambda index: newest_position(log, index))
