"""A window stands in for a node's log while restored data applies an archive of any size."""

import os
import tempfile
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import InvariantError
from wolfscale.mysql.binlog.format import BinlogFormat
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.binlog_server.session import BINLOG_SERVER_VERSION
from wolfscale.replication.log.fragments import Fragment, encode_fragment, sequence_of
from wolfscale.replication.log.interface import EVENTS

SEGMENT_BYTES: Final = 8 << 20
WINDOW_BYTES: Final = 64 << 20
"""The window has about this many bytes before the server's position, and as many after it."""
_TERM: Final = 1


class _Entry(msgspec.Struct, frozen=True, gc=False):
    index: int
    term: int
    kind: int
    data: bytes


class _Segment:
    """A segment keeps entries in a file without a name, so a transaction of any size takes no memory.

    Attributes:
        first_index: the index of its first entry.
        offsets: the offset of each entry in the file, and that of the end.
        sequences: for each entry, the GTID sequence number of the newest group that is complete with it.
    """

    def __init__(self, directory: Path, first_index: int) -> None:
        self.first_index = first_index
        self.offsets = array("Q", [0])
        self.sequences = array("Q")
        self.file = tempfile.TemporaryFile(dir=directory)  # noqa: SIM115 - `LogWindow` closes it


class LogWindow:
    """A window implements `ReplicatedLog` for readers, and has only the entries around a server's position.

    Args:
        directory: the place for its files.
        position: the GTID of the last transaction in the server's data.

    Attributes:
        changes: notified when entries are added.
        commit_index: the index of the newest entry.
        last_sequence: the GTID sequence number of the newest complete group.
    """

    unpersisted_bytes = 0

    def __init__(self, directory: Path, position: Gtid) -> None:
        self.changes = Changes()
        self.commit_index = self.last_sequence = 0
        self._directory = directory
        self._segments: list[_Segment] = []
        # A replica is served only from a position that the log has.
        start = BinlogFormat(server_version=BINLOG_SERVER_VERSION)
        group = Fragment(gtid=position, flags2=0, number=0, is_last=True, format=start, body=b"")
        self.propose([encode_fragment(group)], term=_TERM)

    @property
    def first_index(self) -> int:
        """Return the index of the oldest entry that the window still holds."""
        return self._segments[0].first_index

    def propose(self, datas: Sequence[bytes], *, term: int = _TERM) -> int:
        """Append entries, which are committed at once, and return the last one's index.

        Raises:
            OSError: the disk is full.
        """
        del term
        if not datas:
            return self.commit_index
        if not self._segments or self._segments[-1].offsets[-1] >= SEGMENT_BYTES:
            self._segments.append(_Segment(self._directory, self.commit_index + 1))
        segment = self._segments[-1]
        segment.file.write(b"".join(datas))
        segment.file.flush()
        end, sequence = segment.offsets[-1], self.last_sequence
        for data in datas:
            segment.offsets.append(end := end + len(data))
            segment.sequences.append(sequence := sequence_of(data) or sequence)
        self.commit_index, self.last_sequence = self.commit_index + len(datas), sequence
        self.changes.notify()
        return self.commit_index

    def slide(self, applied: int) -> bool:
        """Drop what lies far before an applied GTID sequence number, and return whether there is room."""
        segments = self._segments
        current = bisect_left(segments, applied, key=lambda each: each.sequences[-1])
        dropped = max(0, current - WINDOW_BYTES // SEGMENT_BYTES)
        for segment in segments[:dropped]:
            segment.file.close()
        del segments[:dropped]
        ahead = sum(each.offsets[-1] for each in segments[current - dropped :])
        # A server begins a transaction only when it is complete.
        return ahead < WINDOW_BYTES or applied >= self.last_sequence

    def close(self) -> None:
        """Delete the window's files."""
        for segment in self._segments:
            segment.file.close()

    def read(self, first: int, last: int, max_bytes: int) -> Sequence[_Entry]:
        """Return the entries from `first` to `last` that fit into `max_bytes`, at least one."""
        segment = self._segment_of(first)
        offsets, start = segment.offsets, first - segment.first_index
        begin = offsets[start]
        end = min(max(bisect_right(offsets, begin + max_bytes) - 1, start + 1), start + last - first + 1)
        data = os.pread(segment.file.fileno(), offsets[end] - begin, begin)
        return [
            _Entry(
                segment.first_index + at, _TERM, EVENTS, data[offsets[at] - begin : offsets[at + 1] - begin]
            )
            for at in range(start, end)
        ]

    def term_at(self, index: int) -> int:
        """Return the term of an entry, which is the same for all."""
        del index
        return _TERM

    def recent_sequence(self, index: int) -> int:
        """Return the GTID sequence number of the newest complete group up to an index."""
        segment = self._segment_of(index)
        return segment.sequences[index - segment.first_index]

    def find_sequence(self, sequence: int) -> int | None:
        """Return the index of the last fragment of a group, or None if the window does not have it."""
        number = bisect_left(self._segments, sequence, key=lambda each: each.sequences[-1])
        if number == len(self._segments):
            return None
        segment = self._segments[number]
        index = segment.first_index + bisect_left(segment.sequences, sequence)
        return index if sequence_of(self.read(index, index, 1)[0].data) == sequence else None

    def _segment_of(self, index: int) -> _Segment:
        if not self.first_index <= index <= self.commit_index:
            raise InvariantError(f"the window of the log does not have the entry {index}")
        return self._segments[bisect_right(self._segments, index, key=lambda each: each.first_index) - 1]
