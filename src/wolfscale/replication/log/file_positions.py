"""This module finds binlog files and positions in the committed log.

The last fragment of each group records the file and position at which the group ends, and so does each
checkpoint (see `fragments`). Positions rise along the log, so a binary search reads only a few dozen entries.
"""

import math
from bisect import bisect_left
from functools import lru_cache
from typing import NamedTuple

import msgspec

from wolfscale.replication.log.file_names import file_number, number_for_readers
from wolfscale.replication.log.fragments import decode_fragment
from wolfscale.replication.log.interface import EVENTS, ReplicatedLog
from wolfscale.replication.log.positions import newest_group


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
            fragment = decode_fragment(entry.data, decompress=False)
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


def first_index_at(log: ReplicatedLog, position: FilePosition) -> int:
    """Return the log index of the first group or checkpoint that ends at or after a binlog position.

    The result is above the commit index if there is no such entry.
    """
    indexes = range(log.first_index, log.commit_index + 1)
    return indexes.start + bisect_left(indexes, position, key=lambda index: newest_position(log, index))


class GroupEnds:
    """This class finds the committed group that ends at a position which the primary shows.

    Any other position may lie beyond a commit that still waits (MARIADB.md, 39.1).
    """

    def __init__(self, log: ReplicatedLog) -> None:
        self._log = log
        self._offset_before = lru_cache(1)(self._find_offset_before)

    def sequence_at(self, shown: FilePosition, *, max_groups: float = math.inf) -> int | None:
        """Return the GTID sequence of the group that ends there, if it is among the newest `max_groups`."""
        index = self._log.commit_index
        while max_groups > 0 and (group := newest_group(self._log, index)) is not None:
            gtid, index = group
            if (end := newest_position(self._log, index)) <= shown:
                # A commit that a rotation has overtaken leaves its offset with the new file's name.
                is_exact = end == shown and shown.offset != self._offset_before(shown.file)
                return gtid.sequence if is_exact else None
            index, max_groups = index - 1, max_groups - 1
        return None

    def _find_offset_before(self, file: int) -> int:
        """Return the offset at which the last group before a binlog file ends, or 0."""
        group = newest_group(self._log, first_index_at(self._log, FilePosition(file, 0)) - 1)
        return newest_position(self._log, group[1]).offset if group is not None else 0
