"""This module appends to the active segment, rotates to the next segment and rolls back failed writes."""

import contextlib
from collections.abc import Callable, Sequence
from pathlib import Path

from wolfscale.wal.batch import (
    BatchFlags,
    BatchHeader,
    encode_append,
    encode_batch,
    encode_segment_header,
)
from wolfscale.wal.errors import WalError, WalFull, WalSyncFailed, WalWriteFailed, is_full
from wolfscale.wal.files import File, Files
from wolfscale.wal.layout import Place, SyncedMark, segment_name
from wolfscale.wal.record import Record
from wolfscale.wal.recovery import Segment
from wolfscale.wal.summary import SegmentIndex, encode_trailer

SMALL_APPEND_BYTES = 32 << 10
"""No zeros are written ahead of a larger append, since writing each block twice costs more than it saves."""


class SegmentWriter:
    """A segment writer appends to the log's last segment; only one thread at a time may use it.

    The writer changes nothing that readers see: the log adds a batch to its map after `append` has returned.
    """

    def __init__(
        self,
        files: Files,
        directory: Path,
        *,
        synced: SyncedMark,
        fsync: bool,
        compress: bool,
        is_compressed: Callable[[Record], bool],
        segment_bytes: int,
        ahead_bytes: int,
        now_ms: Callable[[], int],
    ) -> None:
        self._files = files
        self._directory = directory
        self._synced = synced
        self._fsync = fsync
        self._compress = compress
        self._is_compressed = is_compressed
        self._segment_bytes = segment_bytes
        self._ahead_bytes = ahead_bytes if fsync else 0
        self._now_ms = now_ms
        self._file: File | None = None
        self._zeros_end = 0
        self._broken: WalSyncFailed | None = None
        self.segment: Segment | None = None
        self.index = SegmentIndex()

    def resume(self, segment: Segment, index: SegmentIndex) -> None:
        """Resume writing at the end of a recovered segment.

        Args:
            segment: the recovered segment, which must not be closed.
            index: the segment's runs and points.
        """
        self._file = self._files.open(segment.path, writable=True)
        self.segment = segment
        self.index = index

    def close(self) -> None:
        """Close the active segment's file; the next append creates a new segment."""
        if self._file is not None:
            if self.segment is not None and self._broken is None and self._zeros_end > self.segment.size:
                with contextlib.suppress(OSError):  # on failure, the next open truncates the zeros
                    self._file.truncate(self.segment.size)
            self._file.close()
        self._file = None
        self._zeros_end = 0
        self.segment = None
        self.index = SegmentIndex()

    def check(self) -> None:
        """Raise `WalSyncFailed` if an earlier sync has failed."""
        if self._broken is not None:
            raise self._broken

    def broke(self, failure: WalSyncFailed) -> None:
        """Record a failed sync, so that the log refuses all further changes."""
        self._broken = failure

    @property
    def is_due(self) -> bool:
        """Return whether the next append needs a new segment."""
        return self.segment is None or self.segment.closed or self.segment.size >= self._segment_bytes

    def finish_segment(self, *, last_index: int, last_key: int) -> None:
        """Close the active segment by appending its summary.

        Raises:
            WalFull, WalWriteFailed: the segment is unchanged.
            WalSyncFailed: a sync failed; the log refuses all further changes.
        """
        segment = self.segment
        if segment is None or segment.closed:
            return
        raw = self.index.encode()
        _, data = encode_batch(
            number=segment.number,
            offset=segment.size,
            flags=BatchFlags.STARTS_APPEND | BatchFlags.SUMMARY,
            raw=raw,
            compress=True,
            count=0,
            kinds=0,
            append=segment.last_append + 1,
            first_index=last_index + 1,
            previous_key=last_key,
            last_key=last_key,
        )
        self._write(segment, data + encode_trailer(segment.number, segment.size))
        self._mark_synced(segment)
        segment.last_append += 1
        segment.closed = True

    def begin_segment(self, number: int, last_append: int) -> Segment:
        """Create the next segment; its header and its directory entry are durable on return.

        Args:
            number: the new segment's number.
            last_append: the number of the last append before the new segment.

        Raises:
            WalFull, WalWriteFailed: there is no new segment.
            WalSyncFailed: a sync failed; the log refuses all further changes.
        """
        self.close()
        path = self._directory / segment_name(number)
        created_ms = self._now_ms()
        segment = Segment(number=number, path=path, created_ms=created_ms, size=0, last_append=last_append)
        try:
            self._file = self._create(path)
        except OSError as error:
            raise _failure(path, error) from error
        try:
            self._write(segment, encode_segment_header(number, created_ms))
            self._sync_directory(path)
        except WalError:
            self.close()
            if self._broken is None:
                with contextlib.suppress(OSError):
                    self._files.remove(path)
            raise
        self.segment = segment
        return segment

    def _create(self, path: Path) -> File:
        try:
            return self._files.create(path)
        except FileExistsError:  # a failed attempt created the file and could not remove it
            self._files.remove(path)
            return self._files.create(path)

    def append(self, records: Sequence[Record], previous_key: int) -> list[BatchHeader]:
        """Append records to the active segment with one write and one sync.

        Args:
            records: records with consecutive indexes.
            previous_key: the greatest key in the log before these records.

        Returns:
            the headers of the batches that hold the records.

        Raises:
            WalFull, WalWriteFailed: nothing was appended.
            WalSyncFailed: a sync failed; the log refuses all further changes.
        """
        segment = self.segment
        assert segment is not None
        headers, data = encode_append(
            records,
            number=segment.number,
            offset=segment.size,
            append=segment.last_append + 1,
            previous_key=previous_key,
            compress=self._compress,
            is_compressed=self._is_compressed,
        )
        self._write(segment, data, ahead=self._ahead_bytes > 0 and len(data) <= SMALL_APPEND_BYTES)
        self._mark_synced(segment)
        segment.last_append += 1
        for header in headers:
            segment.kinds |= header.kinds
        return headers

    def _write(self, segment: Segment, data: bytes, *, ahead: bool = False) -> None:
        file = self._file
        assert file is not None
        try:
            file.write_at(segment.size, data)
        except OSError as error:
            self._roll_back(file, segment)
            raise _failure(segment.path, error) from error
        end = segment.size + len(data)
        if ahead and self._zeros_end <= end < self._segment_bytes:
            # The zeros stop at the segment's size limit, because the summary must end the file.
            self._zeros_end = min(end + self._ahead_bytes, self._segment_bytes)
            with contextlib.suppress(OSError):  # records still fit when the zeros do not
                file.write_zeros(end, self._zeros_end - end)
        self._sync(file, segment.path)
        segment.size = end

    def _roll_back(self, file: File, segment: Segment) -> None:
        self._zeros_end = 0
        # The truncation is synced, so that no part of the failed write can reappear after a later write.
        try:
            file.truncate(segment.size)
        except OSError as error:
            self._broken = WalSyncFailed(segment.path, error)
            raise self._broken from error
        self._sync(file, segment.path)

    def _sync(self, file: File, path: Path) -> None:
        if not self._fsync:
            return
        try:
            file.sync()
        except OSError as error:
            self._broken = WalSyncFailed(path, error)
            raise self._broken from error

    def _sync_directory(self, path: Path) -> None:
        if not self._fsync:
            return
        try:
            self._files.sync_directory(self._directory)
        except OSError as error:
            self._broken = WalSyncFailed(path, error)
            raise self._broken from error

    def _mark_synced(self, segment: Segment) -> None:
        if not self._fsync:
            return
        # The mark may lag; recovery is then only less able to distinguish damage from a torn tail.
        with contextlib.suppress(OSError):
            self._synced.write(Place(segment.number, segment.size))


def _failure(path: Path, cause: OSError) -> WalError:
    return WalFull(path, cause) if is_full(cause) else WalWriteFailed(path, cause)
