"""A catalog says what can be restored from a cluster's directory, and what has expired; it does no I/O."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from operator import attrgetter

import msgspec

from wolfscale.backup.store.names import (
    VERSION,
    LogFile,
    Manifest,
    backup_of,
    log_file,
    manifest_name,
    term_marks,
)
from wolfscale.mysql.binlog.gtid import Gtid


def shown_time(seconds: float) -> str:
    """Format a time in this machine's time zone, as `--until` takes it."""
    return f"{datetime.fromtimestamp(seconds):%Y-%m-%d %H:%M:%S}"


def first_second(backup: Manifest) -> int:
    """Return the first time to which a backup can be restored: none of its transactions began then."""
    return int(backup.ended_at) + 1


@dataclass(slots=True, kw_only=True)
class Span:
    """A span is a backup, the log that follows it without a gap, and the later backups within that log."""

    backups: list[Manifest]
    files: list[LogFile]

    @property
    def last(self) -> Gtid:
        """Return the GTID of the span's last transaction."""
        return self.files[-1].last if self.files else self.backups[0].last

    @property
    def times(self) -> tuple[int, int]:
        """Return the first and the last time to which the span can be restored, in seconds since 1970."""
        first = min(map(first_second, self.backups))
        return first, max((first, *(file.time for file in self.files)))


@dataclass(slots=True, kw_only=True)
class Catalog:
    """A catalog holds what is known of a cluster's directory.

    Attributes:
        sizes: the size of each file, by its path.
        backups: the complete backups, in the order of their last transactions.
        files: the complete files of the log's archive, in the order of their first transactions.
    """

    sizes: dict[str, int] = field(default_factory=dict)
    backups: list[Manifest] = field(default_factory=list)
    files: list[LogFile] = field(default_factory=list)

    @classmethod
    def of(cls, sizes: Mapping[str, int], manifests: str) -> "Catalog":
        """Return the catalog for a listing and the joined manifests; what is incomplete is left out."""
        catalog = cls(sizes=dict(sizes))
        for line in manifests.split("\n"):
            with suppress(msgspec.MsgspecError):
                catalog.add_backup(msgspec.json.decode(line, type=Manifest))
        files = (file for name, size in sizes.items() if (file := log_file(name)) and file.size == size)
        catalog.files = sorted(files, key=attrgetter("after"))
        return catalog

    def add_backup(self, backup: Manifest) -> None:
        """Count a backup if the listing has its manifest and all of its parts."""
        if backup.format != VERSION or not 0 < backup.parts <= len(self.sizes):
            return
        sizes = [self.sizes.get(name, 0) for name in backup.part_names]
        if manifest_name(backup.name) in self.sizes and all(sizes) and sum(sizes) == backup.stored_bytes:
            self.backups.append(backup)
            self.backups.sort(key=lambda each: (each.last.sequence, each.ended_at))

    def add_file(self, file: LogFile) -> None:
        """Count a file of the log's archive that has been uploaded."""
        self.sizes[file.name] = file.size
        self.files.append(file)
        self.files.sort(key=attrgetter("after"))

    def log_after(self, backup: Manifest) -> list[LogFile]:
        """Return the fewest files that have all transactions from a backup to the first gap, in order."""
        return _chain(self.files, backup.last.sequence)

    def spans(self) -> list[Span]:
        """Return the spans, oldest first; the log between two of them is missing."""
        spans: list[Span] = []
        for backup in self.backups:
            if spans and backup.last.sequence <= spans[-1].last.sequence:
                spans[-1].backups.append(backup)
            else:
                spans.append(Span(backups=[backup], files=self.log_after(backup)))
        return spans

    def shown_times(self) -> str:
        """Describe the times to which the cluster can be restored."""
        times = (map(shown_time, span.times) for span in self.spans())
        return ", and ".join(f"from {first} to {last}" for first, last in times)

    def expired(self, before: float) -> list[str]:
        """Return the files that no restore to `before` or later needs; no backup may be under way.

        The newest backup that ended before that time stays, with all that follows it. So does every file
        that has another name than ours.
        """
        names = [mark.name for mark in term_marks(self.sizes)[:-1]]
        old = [backup for backup in self.backups if first_second(backup) <= before]
        first = old[-1] if old else next(iter(self.backups), None)
        kept = {each.name for each in self.backups[self.backups.index(first) :]} if first else set()
        aged_before = min(kept) if old else ""
        for name in self.sizes:
            if (backup := backup_of(name)) is not None and backup not in kept:
                # A manifest that cannot be read may be a later release's, so its backup expires by age.
                if backup < aged_before or manifest_name(backup) not in self.sizes:
                    names.append(name)
            elif first is not None and (file := log_file(name)) and file.last.sequence <= first.last.sequence:
                names.append(name)
        return names


def _chain(files: Iterable[LogFile], reached: int) -> list[LogFile]:
    """Select the files that continue a sequence number; they overlap if two members have uploaded at once."""
    chain: list[LogFile] = []
    best: LogFile | None = None
    for file in files:
        if file.after > reached and best is not None:
            chain.append(best)
            reached, best = best.last.sequence, None
        if file.after > reached:
            break
        if file.last.sequence > (best.last.sequence if best is not None else reached):
            best = file
    return [*chain, best] if best is not None else chain


def size_of(files: Sequence[LogFile]) -> int:
    """Return the total size of files of the log's archive."""
    return sum(file.size for file in files)
