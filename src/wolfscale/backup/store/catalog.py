"""A catalog says what can be restored from a cluster's directory; it does no I/O."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from operator import attrgetter

import msgspec

from wolfscale.backup.store.names import (
    FULL_VERSION,
    VERSION,
    LogFile,
    Manifest,
    Suspicion,
    drill_of,
    log_file,
    manifest_name,
    without_log_name,
)
from wolfscale.backup.times import shown_time
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.members.backups import Drill, Outcome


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
        backups: the complete backups that lack no base, in the order of their last transactions.
        files: the complete files of the log's archive, in the order of their first transactions.
        suspicions: what is recorded against the backups.
    """

    sizes: dict[str, int] = field(default_factory=dict)
    backups: list[Manifest] = field(default_factory=list)
    files: list[LogFile] = field(default_factory=list)
    suspicions: list[Suspicion] = field(default_factory=list)

    @classmethod
    def of(cls, sizes: Mapping[str, int], manifests: str, suspicions: str = "") -> Catalog:
        """Return the catalog for a listing and the joined records; what is incomplete is left out."""
        catalog = cls(sizes=dict(sizes), suspicions=list(_records(suspicions, Suspicion)))
        whole = [each for each in _records(manifests, Manifest) if catalog._is_whole(each)]
        bases = {"", *(each.name for each in whole if not each.base)}
        catalog.backups = sorted(
            (each for each in whole if each.base in bases), key=attrgetter("last.sequence", "ended_at")
        )
        files = (file for name, size in sizes.items() if (file := log_file(name)) and file.size == size)
        catalog.files = sorted(files, key=attrgetter("after"))
        return catalog

    def _is_whole(self, backup: Manifest) -> bool:
        """Return whether the listing has a backup's manifest and all of its parts."""
        if backup.format != (VERSION if backup.base else FULL_VERSION):
            return False
        if not 0 < backup.parts <= len(self.sizes):
            return False
        sizes = [self.sizes.get(name, 0) for name in backup.part_names]
        return manifest_name(backup.name) in self.sizes and all(sizes) and sum(sizes) == backup.stored_bytes

    def full_of(self, backup: Manifest) -> Manifest:
        """Return the base of a differential backup, or a full backup itself."""
        return next(each for each in self.backups if each.name == backup.base) if backup.base else backup

    def has_log(self, backup: Manifest) -> bool:
        """Return whether the log is to continue a backup; if not, that is kept for its own moment alone."""
        return without_log_name(backup.name) not in self.sizes or backup == self.backups[-1]

    def add_file(self, file: LogFile) -> None:
        """Count a file of the log's archive that has been uploaded."""
        self.sizes[file.name] = file.size
        self.files.append(file)
        self.files.sort(key=attrgetter("after"))

    def log_after(self, last: Gtid) -> list[LogFile]:
        """Return the fewest files that have all transactions from a position to the first gap, in order."""
        return _chain(self.files, last.sequence)

    def spans(self) -> list[Span]:
        """Return the spans, oldest first; the log between two of them is missing."""
        spans: list[Span] = []
        for backup in filter(self.has_log, self.backups):
            if spans and backup.last.sequence <= spans[-1].last.sequence:
                spans[-1].backups.append(backup)
            else:
                spans.append(Span(backups=[backup], files=self.log_after(backup.last)))
        return spans

    def shown_times(self) -> str:
        """Describe the times to which the cluster can be restored."""
        times = (map(shown_time, span.times) for span in self.spans())
        return ", and ".join(f"from {first} to {last}" for first, last in times)

    def drills(self) -> dict[str, Drill]:
        """Return the drills that have left a report, by its path."""
        return {name: drill for name in self.sizes if (drill := drill_of(name)) is not None}

    def newest_drills(self) -> tuple[Drill | None, Drill | None]:
        """Return the newest drill that has passed, and the newest of all if it has failed."""
        drills = self.drills().values()
        proof = max((each for each in drills if each.outcome != Outcome.FAILED), default=None)
        newest = max(drills, default=None)
        return proof, newest if newest != proof else None

    def ends(self) -> list[Gtid]:
        """Return the GTID of the last transaction of each backup and of each file of the log."""
        return [*(each.last for each in self.backups), *(each.last for each in self.files)]


def _records[Record: (Manifest, Suspicion)](text: str, kind: type[Record]) -> Iterator[Record]:
    for line in text.split("\n"):
        try:
            yield msgspec.json.decode(line, type=kind)
        except msgspec.MsgspecError:
            continue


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
