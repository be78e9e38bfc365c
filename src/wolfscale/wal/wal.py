"""One thread appends to the write-ahead log, while other threads may read it."""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from wolfscale.errors import InvariantError
from wolfscale.wal.batch import kind_bit
from wolfscale.wal.errors import WalSyncFailed
from wolfscale.wal.files import Files, OsFiles
from wolfscale.wal.layout import BASE_MAGIC, BASE_NAME, Base, Place, SyncedMark, open_mark
from wolfscale.wal.logmap import LogMap
from wolfscale.wal.lookup import LogView
from wolfscale.wal.reading import SegmentReader
from wolfscale.wal.record import MAX_DATA_BYTES, Record
from wolfscale.wal.recovery import Recovered, Segment, recover
from wolfscale.wal.retention import SegmentInfo, base_after, base_index_after, describe_segments, droppable
from wolfscale.wal.stable import StableFile
from wolfscale.wal.writing import SegmentWriter


@dataclass(frozen=True, slots=True, kw_only=True)
class WalOptions:
    """These options control how the log is compressed, split into segments and synced."""

    compression: bool = True
    """If True, each batch is compressed with LZ4, unless compression does not make it smaller."""
    is_compressed: Callable[[Record], bool] = lambda _: False
    """A batch is stored as it is if this function says of all its records that they are compressed."""
    segment_bytes: int = 64 << 20
    """A segment is closed once it reaches this size; its last append may go beyond the size."""
    fsync: bool = True
    """Without fsync, appends return before they are on disk, and a power cut may leave the log unusable."""
    ahead_bytes: int = 256 << 10
    """The log writes this many zeros ahead of its end.

    An append that overwrites the zeros changes neither the file's length nor its block allocation, so its
    sync does not wait for the file system's journal.
    """


class Wal:
    """A write-ahead log stores records in a directory of its own.

    Only one thread at a time may call `append`, `reset`, `truncate_prefix`, `newest_of_kind` and `close`. Any
    thread may call the other methods meanwhile; they see the log before or after a change, and never wait for
    that thread's reads, writes or syncs.
    """

    def __init__(
        self,
        *,
        base_file: StableFile,
        base: Base,
        synced: SyncedMark,
        files: Files,
        reader: SegmentReader,
        writer: SegmentWriter,
        found: Recovered,
    ) -> None:
        """Assemble a log from its recovered parts; callers use `Wal.open` instead."""
        self._lock = threading.Lock()
        self._files = files
        self._base_file = base_file
        self._base = base
        self._synced = synced
        self._view = LogView(reader, found.map)
        self._writer = writer
        self._segments = found.segments
        if found.writable is not None:
            self._writer.resume(self._segments[-1], found.writable)
            self._view.active = (self._segments[-1].number, found.writable)

    @classmethod
    def open(
        cls,
        directory: Path,
        *,
        options: WalOptions | None = None,
        files: Files | None = None,
        now: Callable[[], float] = time.time,
    ) -> Wal:
        """Open or create the log in a directory, truncating a torn tail and syncing the rest.

        Args:
            directory: the log's directory, which is created if necessary.
            options: the options for all writes from now on.
            files: the file system.
            now: a clock that returns seconds since 1970, for `SegmentInfo.created`.

        Raises:
            WalCorrupt: synced data is missing or damaged; nothing was changed.
            WalBusy: another process has the log open.
            OSError: the directory cannot be read or written.
        """
        options = options or WalOptions()
        files = files or OsFiles()
        files.make_directory(directory)
        base_file = StableFile(files, directory / BASE_NAME, magic=BASE_MAGIC)
        synced = open_mark(files, directory, fresh=base_file.read() is None)
        reader = SegmentReader(files, directory)
        try:
            # Read the base again, now that the lock keeps other processes from changing it.
            payload = base_file.read()
            if payload is None:
                base_file.write(Base().encode())
                base = Base()
            else:
                base = Base.decode(payload, base_file.path)
            place = synced.read()
            found = recover(files, directory, base=base, synced=place, reader=reader, fsync=options.fsync)
            if found.segments and options.fsync:
                synced.write(Place(found.segments[-1].number, found.segments[-1].size))
                synced.sync()
            writer = SegmentWriter(
                files,
                directory,
                synced=synced,
                fsync=options.fsync,
                compress=options.compression,
                is_compressed=options.is_compressed,
                segment_bytes=options.segment_bytes,
                ahead_bytes=options.ahead_bytes,
                now_ms=lambda: int(now() * 1000),
            )
            return cls(
                base_file=base_file,
                base=base,
                synced=synced,
                files=files,
                reader=reader,
                writer=writer,
                found=found,
            )
        except BaseException:
            reader.close()
            synced.close()
            raise

    def close(self) -> None:
        """Close the log's files; all appended records are already durable."""
        with self._lock:
            self._writer.close()
            self._view.reader.close()
            with contextlib.suppress(OSError):  # the synced mark is allowed to lag
                self._synced.sync()
            self._synced.close()

    @property
    def base_index(self) -> int:
        """Return the index of the last record before the log, which is 0 for a new log."""
        return self._view.map.base_index

    @property
    def base_term(self) -> int:
        """Return the term of the last record before the log."""
        return self._view.map.base_term

    @property
    def base_data(self) -> bytes:
        """Return the data that the log's owner stored with the base."""
        return self._base.data

    @property
    def first_index(self) -> int:
        """Return the index of the first record, or of the next record if the log is empty."""
        return self._view.map.base_index + 1

    @property
    def last_index(self) -> int:
        """Return the index of the last record, or of the base if the log is empty."""
        return self._view.map.last_index

    @property
    def last_key(self) -> int:
        """Return the greatest key in the log or, as far as known, before it; return 0 if there is none."""
        return self._view.map.last_key

    def append(self, records: Sequence[Record]) -> None:
        """Append records to the log; they are durable on return.

        Any number of records costs one write and one sync. If the first index lies within the log, the
        records from that index on are replaced. After a crash, the log then ends either with the old records
        or with a prefix of the new records.

        Raises:
            WalFull: the disk is full; nothing was appended, and the call may be retried.
            WalWriteFailed: the write failed; nothing was appended.
            WalSyncFailed: the records may or may not be on disk; the log refuses all further changes.
            InvariantError: the records do not follow the log or each other.
        """
        self._writer.check()
        if not records:
            return
        previous_key = self._check_records(records)
        if self._writer.is_due:
            self._next_segment()
        headers = self._writer.append(records, previous_key)
        assert self._view.active is not None
        number, index = self._view.active
        first = records[0].index
        noted = [
            (header, _terms(records[header.first_index - first : header.last_index - first + 1]))
            for header in headers
        ]
        with self._lock:
            for header, terms in noted:
                index.add(header, terms)
                self._view.map.add(number, header, terms)

    def _check_records(self, records: Sequence[Record]) -> int:
        first = records[0].index
        if not self._view.map.fits(first):
            raise InvariantError(
                f"record {first} cannot be put in a log of {self.first_index} to {self.last_index}"
            )
        key = self._view.map.last_key
        if first <= self._view.map.last_index:
            with self._writers_view() as view:
                key = view.newest_key(first - 1)
        previous_key = key
        for index, record in enumerate(records, first):
            if record.index != index:
                raise InvariantError(f"record {record.index} cannot follow record {index - 1}")
            if record.key:
                if record.key <= key:
                    raise InvariantError(f"record {index} has key {record.key}, an earlier one has {key}")
                key = record.key
            if len(record.data) > MAX_DATA_BYTES:
                raise InvariantError(f"record {index} has {len(record.data)} bytes")
        return previous_key

    @contextlib.contextmanager
    def _writers_view(self) -> Iterator[LogView]:
        """Yield a view with a reader of its own, which the only thread that changes the log uses unlocked."""
        with contextlib.closing(SegmentReader(self._files, self._base_file.path.parent)) as reader:
            view = LogView(reader, self._view.map)
            view.active = self._view.active
            yield view

    def _next_segment(self) -> None:
        self._writer.finish_segment(last_index=self.last_index, last_key=self.last_key)
        if self._segments:
            last = self._segments[-1]
            number, last_append = last.number + 1, last.last_append
        else:
            number, last_append = self._base.number, self._base.append
        with self._lock:
            # From now on, readers use the finished segment's summary, as for all closed segments.
            self._view.active = None
        segment = self._writer.begin_segment(number, last_append)
        with self._lock:
            self._segments.append(segment)
            self._view.active = (number, self._writer.index)

    def reset(self, base_index: int, base_term: int, base_data: bytes) -> None:
        """Drop all records atomically and restart the log after the given base; this is durable on return.

        Raises:
            WalFull, WalWriteFailed: nothing was changed.
            WalSyncFailed: a sync failed; the log refuses all further changes.
        """
        if self._segments:
            number, append = self._segments[-1].number + 1, self._segments[-1].last_append
        else:
            number, append = self._base.number, self._base.append
        self._move_base(
            Base(index=base_index, term=base_term, number=number, append=append, data=base_data),
            dropped=list(self._segments),
            log=LogMap(base_index=base_index, base_term=base_term, base_key=0),
        )

    def prefix_end(self, index: int) -> int:
        """Return the base index that `truncate_prefix(index, ...)` would produce."""
        log = self._view.map
        return base_index_after(droppable(self._segments, log, index), log)

    def truncate_prefix(self, index: int, base_data: bytes) -> None:
        """Drop the oldest segments that have no record after `index`; the change is durable on return.

        The active segment stays, so the base moves to `prefix_end(index)`, which is often less than `index`.

        Args:
            index: the index of the last record that may be dropped.
            base_data: the owner's data for the new base.

        Raises:
            WalFull, WalWriteFailed: nothing was changed.
            WalSyncFailed: a sync failed; the log refuses all further changes.
        """
        dropped = droppable(self._segments, self._view.map, index)
        if not dropped:
            return
        with self._writers_view() as view:
            base = base_after(dropped, self._segments, view, base_data)
        self._move_base(
            base, dropped=[segment for segment in self._segments if segment.number < base.number], log=None
        )

    def _move_base(self, base: Base, *, dropped: list[Segment], log: LogMap | None) -> None:
        self._writer.check()
        try:
            self._base_file.write(base.encode())
        except WalSyncFailed as failure:
            self._writer.broke(failure)
            raise
        numbers = {segment.number for segment in dropped}
        if self._writer.segment is not None and self._writer.segment.number in numbers:
            self._writer.close()
        with self._lock:
            self._base = base
            if log is not None:
                self._view.map = log
            else:
                self._view.map.move_base(base_index=base.index, base_term=base.term, base_key=base.key)
            self._segments = [segment for segment in self._segments if segment.number not in numbers]
            if self._view.active is not None and self._view.active[0] in numbers:
                self._view.active = None
            for number in numbers:
                self._view.reader.forget(number)
        for segment in dropped:
            with contextlib.suppress(OSError):  # the next open removes leftover segments below the base
                self._files.remove(segment.path)

    def read(self, first: int, last: int, max_bytes: int) -> list[Record]:
        """Return the records from `first` to `last`, inclusive, that fit in `max_bytes`.

        Args:
            first: the index of the first record.
            last: the highest index to return.
            max_bytes: the limit on the records' total data; the first record is returned whatever its size.

        Raises:
            WalOutOfRange: the log does not hold the whole range.
            WalCorrupt: a record in the range is damaged.
        """
        if first > last:
            return []
        with self._lock:
            return self._view.read(first, last, max_bytes)

    def term_at(self, index: int) -> int:
        """Return the term of the record, or of the base, at `index` without reading the disk.

        Raises:
            WalOutOfRange: the index lies outside the log.
        """
        with self._lock:
            return self._view.term_at(index)

    def find_key(self, key: int) -> int | None:
        """Return the index of the record with exactly this key, or None."""
        with self._lock:
            found = self._view.floor(key)
            return found[0] if found is not None and found[1] == key else None

    def floor_key(self, key: int, last: int | None = None) -> int | None:
        """Return the index of the record with the greatest key that is at most `key`, or None.

        Args:
            key: the upper limit for the key, inclusive.
            last: the highest index to consider, or None for the whole log.
        """
        with self._lock:
            found = self._view.floor(key)
            if found is not None and last is not None and found[0] > last:
                found = self._view.floor(self._view.newest_key(last))
            return found[0] if found is not None else None

    def newest_key(self, index: int) -> int:
        """Return the greatest key up to `index`, including keys before the base, or 0 if there is none."""
        with self._lock:
            return self._view.newest_key(index)

    def of_kind(self, kind: int) -> list[Record]:
        """Return all records of one kind, oldest first; a rare kind is cheap to find even in a long log."""
        with self._lock:
            return self._view.of_kind(kind, self._segments_with(kind))

    def newest_of_kind(self, kind: int, last: int) -> Record | None:
        """Return the newest record of one kind up to the index `last`, or None."""
        with self._writers_view() as view:
            records = view.of_kind(kind, self._segments_with(kind))
        return next((record for record in reversed(records) if record.index <= last), None)

    def _segments_with(self, kind: int) -> set[int]:
        return {segment.number for segment in self._segments if segment.kinds & kind_bit(kind)}

    def scan_backwards(self) -> Iterator[Record]:
        """Yield the records from the last to the first, omitting records that are dropped meanwhile."""
        index = self.last_index
        while True:
            with self._lock:
                records = self._view.batch_until(index)
            if not records:
                return
            yield from reversed(records)
            index = records[0].index - 1

    def segments(self) -> list[SegmentInfo]:
        """Return a description of each segment, oldest first."""
        with self._lock:
            return describe_segments(self._segments, self._view.map)


def _terms(records: Sequence[Record]) -> list[tuple[int, int]]:
    changes: list[tuple[int, int]] = []
    for record in records:
        if not changes or changes[-1][1] != record.term:
            changes.append((record.index, record.term))
    return changes
