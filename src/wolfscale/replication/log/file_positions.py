"""Finds binlog files and positions in the committed log.

The last fragment of each group has the file and the position at which it ends, and so has each checkpoint
(see `fragments`). They rise along the log, so a binary search finds one by reading a few dozen entries.
"""

from bisect import bisect_left
from typing import NamedTuple

import msgspec

from wolfscale.replication.log.file_names import file_number, number_for_readers
from wolfscale.replication.log.fragments import decode_fragment
from wolfscale.replication.log.interface import EVENTS, ReplicatedLog


class FilePosition(NamedTuple):
    """A place in the cluster's binary log; two of them compare as they follow each other.

    Attributes:
        file: the file's number; see `file_names`.
        offset: bytes from the beginning of the file.
    """

    file: int
    offset: int


class Boundary(msgspec.Struct, frozen=True, kw_only=True):
    """The end of a group or of a checkpoint.

    Attributes:
        position: where it is in the binary log.
        index: the log entry that has it.
        ends_group: a group ends there.
        is_unique: the file has a name of the cluster's, so the position means no other place.
    """

    position: FilePosition
    index: int
    ends_group: bool
    is_unique: bool


def newest_boundary(log: ReplicatedLog, index: int) -> Boundary | None:
    """Return the newest boundary up to a committed index; None when the log keeps none."""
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
            index -= fragment.number  # the group's earlier fragments have none either
        index -= 1
    return None


def newest_position(log: ReplicatedLog, index: int) -> FilePosition:
    """Return the position of the newest boundary up to a committed index; 0 and 0 when there is none."""
    boundary = newest_boundary(log, index)
    return boundary.position if boundary is not None else FilePosition(0, 0)


def first_index_at(log: ReplicatedLog, position: FilePosition) -> int:
    """Return the index of the first boundary at or after a position; above the commit index if none is."""
    indexes = range(log.first_index, log.commit_index + 1)
    return indexes.start + bisect_left(indexes, position, key=lambda index: newest_position(log, index))
