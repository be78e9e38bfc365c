"""A segment's index locates its records; it is kept in memory until it is written as the segment's summary.

A *run* is a sequence of batches with consecutive indexes. Each segment starts a run, and so does each append
that overwrites records. A *point* is a batch whose offset the index stores: the first batch of a run, and
then the first batch in every `POINT_SPACING_BYTES`. A *stretch* is the byte range from one point to the next.

The summary batch's body consists of little-endian u64s: the numbers of runs, terms and points; for each run
its offset, end, first index, last index and previous key; for each term the run's position in that list, the
index and the term; then the points' offsets, first indexes, previous keys and kinds. A trailer of 16 bytes
follows the summary batch and ends the segment: the summary's offset u64, CRC-32 of the segment's number and
that offset u32, magic 4.
"""

import struct
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from zlib import crc32

from wolfscale.wal.batch import BatchHeader

POINT_SPACING_BYTES = 64 << 10
"""A lookup reads at most this many bytes of headers; a segment of 64 MiB costs about 32 KiB of points."""

TRAILER_BYTES = 16
_TRAILER = struct.Struct("<QI4s")
_TRAILER_MAGIC = b"WEND"
_PLACE = struct.Struct("<QQ")
_RUN_FIELDS = 5


@dataclass(slots=True, kw_only=True)
class SegmentRun:
    """A segment run describes batches with consecutive indexes as written, ignoring later overwrites."""

    offset: int
    end: int
    """The run's last batch ends at this offset."""
    first_index: int
    last_index: int
    previous_key: int
    """This was the greatest key in the log before the run, at the time when the run was written."""
    terms: list[tuple[int, int]] = field(default_factory=list)
    """The list has the index and term of the run's first record and of each record that starts a term."""


class SegmentIndex:
    """A segment index holds the runs of one segment, and the offsets at which lookups can start."""

    __slots__ = ("first_indexes", "kinds", "offsets", "previous_keys", "runs")

    def __init__(self) -> None:
        self.runs: list[SegmentRun] = []
        self.offsets = array("Q")
        self.first_indexes = array("Q")
        self.previous_keys = array("Q")
        self.kinds = array("Q")

    def add(self, header: BatchHeader, terms: Sequence[tuple[int, int]]) -> None:
        """Add the segment's newest batch to the index.

        Args:
            header: the batch's header.
            terms: the batch's term changes, as in `SegmentRun.terms`, always including its first record.
        """
        run = self.runs[-1] if self.runs else None
        if run is None or header.first_index != run.last_index + 1:
            run = SegmentRun(
                offset=header.offset,
                end=header.offset,
                first_index=header.first_index,
                last_index=header.first_index - 1,
                previous_key=header.previous_key,
            )
            self.runs.append(run)
        if run.offset == header.offset or header.offset - self.offsets[-1] >= POINT_SPACING_BYTES:
            self.offsets.append(header.offset)
            self.first_indexes.append(header.first_index)
            self.previous_keys.append(header.previous_key)
            self.kinds.append(0)
        self.kinds[-1] |= header.kinds
        run.end = header.end
        run.last_index = header.last_index
        for index, term in terms:
            if not run.terms or run.terms[-1][1] != term:
                run.terms.append((index, term))

    @property
    def all_kinds(self) -> int:
        """Return the bit mask of all record kinds in the segment, as in `BatchHeader.kinds`."""
        kinds = 0
        for bits in self.kinds:
            kinds |= bits
        return kinds

    def stretch_of_index(self, index: int, start: int, end: int) -> tuple[int, int]:
        """Return the byte range that holds record `index`, within the run from `start` to `end`."""
        low, high = bisect_left(self.offsets, start), bisect_left(self.offsets, end)
        return self._stretch(bisect_right(self.first_indexes, index, low, high) - 1, high, end)

    def stretch_of_key(self, key: int, start: int, end: int) -> tuple[int, int]:
        """Return the byte range that holds the run's smallest key of at least `key`, if it has such a key."""
        low, high = bisect_left(self.offsets, start), bisect_left(self.offsets, end)
        return self._stretch(max(low, bisect_left(self.previous_keys, key, low, high) - 1), high, end)

    def stretches_of_kind(self, bit: int, start: int, end: int) -> Iterator[tuple[int, int]]:
        """Yield the byte ranges of a run that hold a record of the given kind, last range first."""
        low, high = bisect_left(self.offsets, start), bisect_left(self.offsets, end)
        for point in range(high - 1, low - 1, -1):
            if self.kinds[point] & bit:
                yield self._stretch(point, high, end)

    def _stretch(self, point: int, high: int, end: int) -> tuple[int, int]:
        return self.offsets[point], self.offsets[point + 1] if point + 1 < high else end

    def encode(self) -> bytes:
        """Encode the segment's index as the body of its summary batch."""
        values = [len(self.runs), sum(len(run.terms) for run in self.runs), len(self.offsets)]
        for run in self.runs:
            values += (run.offset, run.end, run.first_index, run.last_index, run.previous_key)
        for place, run in enumerate(self.runs):
            for index, term in run.terms:
                values += (place, index, term)
        for column in (self.offsets, self.first_indexes, self.previous_keys, self.kinds):
            values += column
        return struct.pack(f"<{len(values)}Q", *values)

    @classmethod
    def decode(cls, body: bytes) -> SegmentIndex:
        """Decode a segment's index from the body of its summary batch.

        Raises:
            ValueError: the body is not a valid summary.
        """
        if len(body) < 24 or len(body) % 8:
            raise ValueError(f"a segment's summary cannot have {len(body)} bytes")
        values = struct.unpack(f"<{len(body) // 8}Q", body)
        runs, terms, points = values[:3]
        if len(values) != 3 + _RUN_FIELDS * runs + 3 * terms + 4 * points:
            raise ValueError(f"a segment's summary of {len(body)} bytes does not add up")
        self = cls()
        at = 3
        for _ in range(runs):
            offset, end, first, last, previous = values[at : at + _RUN_FIELDS]
            self.runs.append(
                SegmentRun(offset=offset, end=end, first_index=first, last_index=last, previous_key=previous)
            )
            at += _RUN_FIELDS
        for _ in range(terms):
            place, index, term = values[at : at + 3]
            self.runs[place].terms.append((index, term))
            at += 3
        for column in (self.offsets, self.first_indexes, self.previous_keys, self.kinds):
            column.extend(values[at : at + points])
            at += points
        return self


def encode_trailer(number: int, offset: int) -> bytes:
    """Encode the trailer that ends segment `number`, whose summary begins at `offset`."""
    return _TRAILER.pack(offset, crc32(_PLACE.pack(number, offset)), _TRAILER_MAGIC)


def decode_trailer(data: bytes, number: int) -> int:
    """Decode a segment's trailer and return the offset of its summary.

    Raises:
        ValueError: the bytes are not a valid trailer of segment `number`.
    """
    if len(data) == TRAILER_BYTES:
        offset, checksum, magic = _TRAILER.unpack(data)
        if magic == _TRAILER_MAGIC and checksum == crc32(_PLACE.pack(number, offset)):
            return int(offset)
    raise ValueError("the segment is not the last one and does not end with its summary")
