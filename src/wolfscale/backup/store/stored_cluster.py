"""A restore, a drill and a verification read a cluster's directory through this class. Its calls block."""

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from wolfscale.backup.joining import JoinedReader
from wolfscale.backup.reader import BackupReader
from wolfscale.backup.restore import Log, Plan, Restored, may_differ
from wolfscale.backup.store.catalog import Catalog, size_of
from wolfscale.backup.store.choice import Choice, gap_after
from wolfscale.backup.store.download import joined, opened
from wolfscale.backup.store.names import (
    LogFile,
    Manifest,
)
from wolfscale.backup.store.rclone import Remote
from wolfscale.backup.store.suspects import of_restore


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredCluster:
    """A cluster has at least one complete backup in this directory of a store.

    Its files are downloaded in turn to a scratch directory; None stands for the temporary directory.
    """

    directory: Remote
    catalog: Catalog

    def __str__(self) -> str:
        members = ", ".join(self.catalog.backups[-1].members)
        return f"{self.directory.path} ({members}): restorable {self.catalog.shown_times()}"

    @contextmanager
    def reader(self, backup: Manifest, scratch: Path | None) -> Iterator[BackupReader | JoinedReader]:
        """Open one of the cluster's backups, and its base if it has one."""
        with self._file(backup, scratch) as own:
            if not backup.base:
                yield own
                return
            with self._file(self.catalog.full_of(backup), scratch) as base:
                yield JoinedReader(own, base, scratch)

    @contextmanager
    def _file(self, backup: Manifest, scratch: Path | None) -> Iterator[BackupReader]:
        sizes = {name: self.catalog.sizes[name] for name in backup.part_names}
        with joined(self.directory, sizes, scratch) as file:
            yield BackupReader(file, backup.name)

    def read_bytes(self, backup: Manifest) -> int:
        """Return the size of the files that a backup's reader reads."""
        return backup.stored_bytes + (self.catalog.full_of(backup).stored_bytes if backup.base else 0)

    @contextmanager
    def log(self, files: Sequence[LogFile], scratch: Path | None) -> Iterator[Log]:
        """Open files of the cluster's log."""
        with closing(opened(self.directory, {file.name: file.size for file in files}, scratch)) as each:
            yield Log(files=each, size=size_of(files), reaches=files[-1].last.sequence if files else 0)

    @contextmanager
    def plan(self, choice: Choice, scratch: Path, *, apply_threads: int) -> Iterator[Plan]:
        """Open a backup and the log after it for a restore."""
        backup = choice.backup
        with self.reader(backup, scratch) as reader, self.log(choice.files, scratch) as log:
            yield Plan(
                reader=reader,
                size=self.read_bytes(backup),
                log_after=(lambda _: log) if choice.files else None,
                until=choice.until,
                apply_threads=apply_threads,
            )

    def flaws(self, choice: Choice, restored: Restored) -> list[str]:
        """Return why restored data may not be what was asked for, in sentences."""
        last = restored.last or choice.backup.last
        is_at_the_end = self.catalog.has_log(choice.backup) and not (restored.stopped or restored.broken)
        gap = gap_after(self.catalog, last) if is_at_the_end else ""
        suspicions = of_restore(self.catalog, choice.backup, last.sequence)
        suspect = [may_differ(each.tables, each.reason) for each in suspicions]
        return list(dict.fromkeys(filter(None, [*restored.flaws, gap, *suspect])))
