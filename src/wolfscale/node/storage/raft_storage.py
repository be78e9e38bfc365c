"""The Raft storage keeps a member's log in the write-ahead log, and its term and vote in a separate file.

The core appends at once and learns later which entries are durable, so the log has two ends here. Entries are
first *handed out* (held in memory and readable from then on). A worker thread later *persists* them, several
Readys with one sync. Recent entries stay in memory, so the leader's sends and the node's binlog
server need no disk reads.
"""

import threading
from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path

from wolfscale.errors import InvariantError
from wolfscale.node.statistics import DiskStatistics
from wolfscale.node.storage.handed_out import HandedOut, Persistable, merge
from wolfscale.node.storage.hard_state import HardStateFile
from wolfscale.node.storage.history_file import HistoryFile
from wolfscale.node.storage.measured_files import MeasuredFiles
from wolfscale.node.storage.recent_entries import RecentEntries
from wolfscale.raft.codec import decode_membership, encode_membership
from wolfscale.raft.errors import BadMessage, LogCompacted
from wolfscale.raft.types import Entry, EntryKind, HardState, Index, LogBase, Membership, Term, data_bytes
from wolfscale.wal import (
    Files,
    OsFiles,
    Record,
    SegmentInfo,
    Wal,
    WalCorrupt,
    WalOptions,
    WalOutOfRange,
    WalSyncFailed,
)

WAL_NAME = "wal"
CACHE_BYTES = 16 << 20
"""The cache holds this many bytes of durable entries; entries that are not durable yet come on top."""

_EVENTS = EntryKind.EVENTS
_KINDS = {kind.value: kind for kind in EntryKind}


class RaftStorage:
    """The storage holds one member's durable state, and serves as the Raft core's `LogReader`.

    Only the event loop's thread may read, use the properties, or call `handed_out` and `move_base`; these
    never wait for a sync. One worker thread at a time may concurrently call `persist`, `base_after` and
    `truncate_prefix`. Entries older than the cache are read from disk.
    """

    def __init__(
        self,
        *,
        wal: Wal,
        hard_state_file: HardStateFile,
        hard_state: HardState,
        history_file: HistoryFile,
        base: LogBase,
        key_of: Callable[[bytes], int],
        cache_bytes: int,
        statistics: DiskStatistics,
    ) -> None:
        """Assemble a storage from its opened parts; callers use `RaftStorage.open` instead."""
        self.statistics = statistics
        self.history_file = history_file
        self._lock = threading.Lock()
        self._wal = wal
        self._hard_state_file = hard_state_file
        self._hard_state = hard_state
        self._key_of = key_of
        self._recent = RecentEntries(first=wal.last_index + 1)
        self._cache_bytes = cache_bytes
        self._base = base
        self._last_index = wal.last_index
        self._durable_index = wal.last_index
        self._waiting: deque[HandedOut] = deque()
        self._failed: WalSyncFailed | None = None

    @classmethod
    def open(
        cls,
        directory: Path,
        *,
        wal_options: WalOptions | None = None,
        key_of: Callable[[bytes], int],
        files: Files | None = None,
        cache_bytes: int = CACHE_BYTES,
    ) -> RaftStorage:
        """Open the storage in a directory, or create one there with an empty log and term 0.

        Args:
            directory: the directory for the file `hard-state` and the subdirectory `wal`; it is created if
                necessary.
            wal_options: the options of the write-ahead log.
            key_of: a function that returns the key of an `EVENTS` entry's data, which is either 0 or greater
                than all earlier keys in the log.
            files: the file system.
            cache_bytes: the memory limit for cached durable entries.

        Raises:
            WalCorrupt: synced data is missing or damaged.
            WalBusy: another process has the log open.
        """
        statistics = DiskStatistics()
        unmeasured = files or OsFiles()
        files = MeasuredFiles(unmeasured, statistics)
        synced = wal_options is None or wal_options.fsync
        files.make_directory(directory)
        hard_state_file = HardStateFile(files, directory)
        if hard_state_file.read() is None:
            # The file is created before the log, so that a lost vote cannot pass for a vote never cast.
            if files.list(directory / WAL_NAME):
                raise WalCorrupt(hard_state_file.path, 0, "the file is missing, although there is a log")
            hard_state_file.write(HardState())
        wal = Wal.open(directory / WAL_NAME, options=wal_options, files=files)
        try:
            hard_state = hard_state_file.read()
            if hard_state is None:
                raise WalCorrupt(hard_state_file.path, 0, "the file has vanished")
            # A process may have died between renaming the file and syncing the directory.
            files.sync_directory(directory)
            return cls(
                wal=wal,
                hard_state_file=hard_state_file,
                hard_state=hard_state,
                history_file=HistoryFile(unmeasured, directory / WAL_NAME, synced=synced),
                base=_base_of(wal, directory),
                key_of=key_of,
                cache_bytes=cache_bytes,
                statistics=statistics,
            )
        except BaseException:
            wal.close()
            raise

    def close(self) -> None:
        """Close the storage's files; all persisted entries are already durable."""
        self._wal.close()

    @property
    def hard_state(self) -> HardState:
        """Return the durable term and vote."""
        return self._hard_state

    @property
    def base(self) -> LogBase:
        """Return the log's base, which precedes the first entry."""
        return self._base

    @property
    def first_stored(self) -> Index:
        """Return the first index on disk, which is at or below the base until `truncate_prefix` succeeds."""
        return Index(self._wal.base_index + 1)

    @property
    def first_index(self) -> Index:
        """Return the index of the first entry, or of the next entry if the log is empty."""
        return Index(self._base.index + 1)

    @property
    def last_index(self) -> Index:
        """Return the index of the last entry, durable or not, or of the base if the log is empty."""
        return Index(self._last_index)

    @property
    def durable_index(self) -> Index:
        """Return the index up to which the readable log is durable.

        The index falls when durable entries are overwritten, and rises again as their replacements are
        persisted.
        """
        return Index(self._durable_index)

    def term(self, index: Index) -> Term:
        """Return the term at `index`, which must lie between the base and the last entry.

        Raises:
            LogCompacted: the entry is below the base.
            InvariantError: the entry is above the last.
        """
        with self._lock:
            if index == self._base.index:
                return self._base.term
            self._check_range(index)
            entry = self._recent.get(index)
        if entry is not None:
            return entry.term
        try:
            return Term(self._wal.term_at(index))
        except WalOutOfRange as error:
            raise LogCompacted(index, self._base.index) from error

    def entries(self, first: Index, last: Index, max_bytes: int) -> Sequence[Entry]:
        """Return the entries from `first` to `last`, inclusive, that fit in `max_bytes`.

        Args:
            first: the index of the first entry.
            last: the highest index to return.
            max_bytes: the limit on the entries' total data; the first entry is returned whatever its size.

        Raises:
            LogCompacted: `first` is at or below the base.
            InvariantError: `last` is beyond the end of the log.
            WalCorrupt: an entry in the range is damaged on disk.
        """
        if first > last:
            return []
        with self._lock:
            self._check_range(first)
            self._check_range(last)
            recent_first = self._recent.first
            if first >= recent_first:
                return self._recent.take(first, last, max_bytes)
        try:
            records = self._wal.read(first, min(last, recent_first - 1), max_bytes)
        except WalOutOfRange as error:
            raise LogCompacted(first, self._base.index) from error
        result = [_entry(record) for record in records]
        following = Index(first + len(result))
        left = max_bytes - data_bytes(result)
        if following < recent_first or following > last or left <= 0:
            return result
        with self._lock:
            # The worker may have evicted entries meanwhile; the caller then asks again for the rest.
            if following >= self._recent.first:
                more = self._recent.take(following, last, left)
                if len(more[0].data) <= left:
                    result += more
        return result

    def _check_range(self, index: int) -> None:
        if index <= self._base.index:
            raise LogCompacted(Index(index), self._base.index)
        if index > self._last_index:
            raise InvariantError(f"entry {index} was asked for, the last is {self._last_index}")

    def find_key(self, key: int) -> Index | None:
        """Return the index of the entry with exactly this key, durable or not, or None."""
        index, found = self._floor(key)
        return Index(index) if index and found == key else None

    def floor_key(self, key: int) -> Index | None:
        """Return the index of the entry with the greatest key that is at most `key`, or None."""
        index, _ = self._floor(key)
        return Index(index) if index else None

    def recent_key(self, index: int) -> int:
        """Return the greatest key of the entries up to `index`, or 0 if the cache does not have it."""
        with self._lock:
            return self._recent.greatest_key(index)

    def _floor(self, key: int) -> tuple[int, int]:
        with self._lock:
            index, found = self._recent.floor_key(key)
            if index:
                return index, found
            below, base_index = self._recent.first - 1, self._base.index
        if below <= base_index:
            return 0, 0
        older = self._wal.floor_key(key, below)
        if older is None or older <= base_index:
            return 0, 0
        return older, self._wal.newest_key(older)

    def memberships(self) -> list[tuple[Index, Membership]]:
        """Return the log's `MEMBERSHIP` entries, oldest first; this is cheap even for a long log."""
        with self._lock:
            recent_first, base_index = self._recent.first, self._base.index
            recent = [entry for entry in self._recent.entries if entry.kind is EntryKind.MEMBERSHIP]
        older = [
            (Index(record.index), decode_membership(record.data))
            for record in self._wal.of_kind(EntryKind.MEMBERSHIP)
            if base_index < record.index < recent_first
        ]
        return older + [(entry.index, decode_membership(entry.data)) for entry in recent]

    def segments(self) -> list[SegmentInfo]:
        """Return the log's segments, oldest first, so that the caller can decide which to purge."""
        return self._wal.segments()

    def handed_out(self, entries: Sequence[Entry], base: LogBase | None = None) -> None:
        """Make a Ready's base and entries readable; call this once per Ready, in order, before `persist`.

        Args:
            entries: consecutive entries, which replace any existing entries from their first index on.
            base: if given, the log is emptied and restarts after this base before the entries are added.

        Raises:
            InvariantError: the entries do not follow the log or each other.
        """
        if not entries and base is None:
            return
        keys = [self._key_of(entry.data) if entry.kind is _EVENTS else 0 for entry in entries]
        with self._lock:
            durable_limit = self._last_index
            if base is not None:
                self._base = base
                self._last_index = base.index
                self._recent.clear(base.index + 1)
                durable_limit = base.index
            if entries:
                first = entries[0].index
                if not self._base.index < first <= self._last_index + 1:
                    held = f"{self._base.index + 1} to {self._last_index}"
                    raise InvariantError(f"entry {first} cannot be put in a log of {held}")
                if entries[-1].index - first + 1 != len(entries):
                    raise InvariantError(
                        f"the entries from {first} to {entries[-1].index} are not consecutive"
                    )
                self._recent.put(entries, keys)
                self._last_index = entries[-1].index
                durable_limit = min(durable_limit, first - 1)
            self._waiting.append(
                HandedOut(
                    first=entries[0].index if entries else 0,
                    count=len(entries),
                    base=base,
                    keys=keys,
                    durable_limit=durable_limit,
                )
            )
            self._durable_index = min(self._durable_index, durable_limit)

    def persist(self, batches: Sequence[Persistable]) -> None:
        """Make handed-out Readys durable, in order; several Readys cost no more than one.

        The term and vote are written first if they changed, then the base, then the entries with one sync.
        After a crash in between, the stored term is therefore at least the entries' term. After any error but
        `WalSyncFailed`, the caller may pass the same Readys again, followed by newer ones.

        Raises:
            WalFull, WalWriteFailed: the Readys are not fully durable; the call may be retried.
            WalSyncFailed: a sync failed, so the state on disk is unknown; all further writes are refused.
            InvariantError: the Readys are not the next ones that were handed out.
        """
        if self._failed is not None:
            raise self._failed
        with self._lock:
            waiting = list(self._waiting)
        hard_state, base, records, taken = merge(batches, waiting)
        try:
            if hard_state is not None and hard_state != self._hard_state:
                self._hard_state_file.write(hard_state)
                self._hard_state = hard_state
            if base is not None:
                self._wal.reset(base.index, base.term, encode_membership(base.membership))
            self._wal.append(records)
        except WalSyncFailed as failure:
            self._failed = failure
            raise
        with self._lock:
            for _ in range(taken):
                self._waiting.popleft()
            limits = [waiting.durable_limit for waiting in self._waiting]
            self._durable_index = min([self._wal.last_index, *limits])
            self._recent.evict(self._durable_index, self._cache_bytes)

    def base_after(self, index: int) -> LogBase:
        """Return the base that results from dropping the oldest segments with no entry after `index`.

        Args:
            index: the index of the last entry that may be dropped, which must be committed.
        """
        end = self._wal.prefix_end(min(index, self._durable_index))
        membership = decode_membership(self._wal.base_data) if self._wal.base_data else Membership()
        if (record := self._wal.newest_of_kind(EntryKind.MEMBERSHIP, end)) is not None:
            membership = decode_membership(record.data)
        return LogBase(index=Index(end), term=Term(self._wal.term_at(end)), membership=membership)

    def move_base(self, base: LogBase) -> None:
        """Advance the log's base to a result of `base_after`, hiding all entries up to that base.

        Call this between two steps of the core and before the files are removed, because the core may read
        any entry above the base.
        """
        with self._lock:
            if base.index > self._base.index:
                self._base = base
                self._recent.drop_until(base.index)

    def truncate_prefix(self, base: LogBase) -> None:
        """Drop the segments up to a base that was already passed to `move_base`.

        Raises:
            WalFull, WalWriteFailed: nothing was changed.
            WalSyncFailed: a sync failed, so the state on disk is unknown; all further writes are refused.
        """
        if self._failed is not None:
            raise self._failed
        try:
            self._wal.truncate_prefix(base.index, encode_membership(base.membership))
        except WalSyncFailed as failure:
            self._failed = failure
            raise


def _entry(record: Record) -> Entry:
    return Entry(
        index=Index(record.index), term=Term(record.term), kind=_KINDS[record.kind], data=record.data
    )


def _base_of(wal: Wal, directory: Path) -> LogBase:
    try:
        membership = decode_membership(wal.base_data) if wal.base_data else Membership()
    except BadMessage as error:
        raise WalCorrupt(directory / WAL_NAME / "base", 0, str(error)) from error
    return LogBase(index=Index(wal.base_index), term=Term(wal.base_term), membership=membership)
