"""These functions choose the segments to drop from the start of the log, and compute the new base."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from wolfscale.wal.batch import SEGMENT_HEADER_BYTES
from wolfscale.wal.layout import Base, Place
from wolfscale.wal.logmap import LogMap
from wolfscale.wal.lookup import LogView
from wolfscale.wal.recovery import Segment


@dataclass(frozen=True, slots=True, kw_only=True)
class SegmentInfo:
    """The log describes each segment to its owner with this record."""

    path: Path
    first: int
    """The segment's first live record has this index."""
    last: int
    """The segment's last live record has this index, which is `first - 1` if it has no live records."""
    bytes: int
    created: float
    """The segment was created at this time, in seconds since 1970, before any of its records was appended."""


def describe_segments(segments: Sequence[Segment], log: LogMap) -> list[SegmentInfo]:
    """Describe the segments, oldest first, so that the log's owner can decide which ones to drop."""
    firsts: dict[int, int] = {}
    lasts: dict[int, int] = {}
    for run in log.runs:
        firsts.setdefault(run.number, run.first_index)
        lasts[run.number] = run.last_index
    result = []
    following = log.base_index + 1
    for segment in segments:
        first = firsts.get(segment.number, following)
        last = lasts.get(segment.number, first - 1)
        following = last + 1
        result.append(
            SegmentInfo(
                path=segment.path,
                first=first,
                last=last,
                bytes=segment.size,
                created=segment.created_ms / 1000,
            )
        )
    return result


def droppable(segments: Sequence[Segment], log: LogMap, index: int) -> list[Segment]:
    """Return the oldest segments with no record after `index`, excluding the active segment."""
    last_of = {run.number: run.last_index for run in log.runs}
    dropped = []
    for segment in segments:
        if last_of.get(segment.number, 0) > index or not (segment.closed or segment is not segments[-1]):
            break
        dropped.append(segment)
    return dropped


def base_index_after(dropped: Sequence[Segment], log: LogMap) -> int:
    """Return the base index that the log will have once the given segments are dropped."""
    numbers = {segment.number for segment in dropped}
    return max((run.last_index for run in log.runs if run.number in numbers), default=log.base_index)


def base_after(dropped: Sequence[Segment], segments: Sequence[Segment], view: LogView, data: bytes) -> Base:
    """Return the base that the log will have once its oldest segments are dropped.

    Args:
        dropped: the segments to drop, at least one.
        segments: all segments, including the segments to drop.
        view: the log before the drop.
        data: the owner's data for the new base.
    """
    index = base_index_after(dropped, view.map)
    numbers = {segment.number for segment in dropped}
    first = next((run for run in view.map.runs if run.number not in numbers), None)
    last = segments[-1]
    if first is not None:
        start, append = Place(first.number, first.offset), view.header_of(first, first.first_index).append - 1
    elif len(dropped) < len(segments):
        # Only overwritten records are left, so the log begins after them.
        start, append = Place(last.number, last.size), last.last_append
    else:
        start, append = Place(last.number + 1, SEGMENT_HEADER_BYTES), last.last_append
    return Base(
        index=index,
        term=view.term_at(index),
        key=view.newest_key(index),
        number=start.number,
        offset=start.offset,
        append=append,
        data=data,
    )
