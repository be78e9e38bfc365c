"""This module names and defines the files of a cluster's directory in a store; it does no I/O."""

import re
import secrets
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final

import msgspec

from wolfscale.backup.format import Settings
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.members.backups import ComparisonRequest, Drill

CLUSTER_PREFIX: Final = "cluster-"
MANIFESTS: Final = "manifests"
SUSPICIONS: Final = "suspect"
DRILLS: Final = "drills"
LOG: Final = "log"
VERSION: Final = 2
"""The format version rises when an older WolfScale would misread a manifest or its backup's files."""
FULL_VERSION: Final = 1
"""Only the manifest of a differential backup needs a later version than this."""

_TERM = re.compile(r"term-(\d{1,10})-([0-9a-f]+)", re.ASCII)
_LOG = re.compile(r"log/(\d{1,20})-(\d{1,20})-(\d{1,10})-(\d{1,10})-(\d{1,20})-([0-9a-f]+)", re.ASCII)
_PART = re.compile(r"backups/([\w.-]+)\.(\d{6,9}|hashes|without-log)", re.ASCII)
_MANIFEST = re.compile(rf"{MANIFESTS}/([\w.-]+)\.json", re.ASCII)
_DRILL = re.compile(rf"{DRILLS}/(\d{{1,11}})-(\d{{1,10}})-([a-z]+)-[0-9a-f]+", re.ASCII)
_PARTIAL = re.compile(r"\.[0-9a-z]{8}\.partial$")
"""Since 1.63 rclone uploads to a directory or over SFTP under a name with this ending, and then renames."""


class TermMark(msgspec.Struct, frozen=True, order=True, array_like=True):
    """A term and the random token with which its leader began it belong to the history of one cluster."""

    term: int
    token: str

    @property
    def name(self) -> str:
        """Return the name of the file that says which cluster writes to a directory."""
        return f"term-{self.term}-{self.token}"


def term_marks(names: Iterable[str]) -> list[TermMark]:
    """Return the marks among a directory's file names, oldest first."""
    return sorted(TermMark(int(found[1]), found[2]) for name in names if (found := _TERM.fullmatch(name)))


@dataclass(frozen=True, slots=True, kw_only=True)
class LogFile:
    """A file of the log's archive is described by its name, so that a listing tells all about the archive.

    Attributes:
        after: the sequence number of the last transaction before the file.
        last: the GTID of the file's last transaction.
        time: the latest time at which one of its transactions began, in seconds since 1970.
        size: the file's size; a file of another size is incomplete.
        tag: random digits, so that no upload ever overwrites a complete file.
    """

    after: int
    last: Gtid
    time: int
    size: int
    tag: str = field(default_factory=lambda: secrets.token_hex(4))

    @property
    def name(self) -> str:
        """Return the file's path within its cluster's directory."""
        numbers = f"{self.after:012d}-{self.last.sequence:012d}-{self.last.server_id}-{self.time}-{self.size}"
        return f"{LOG}/{numbers}-{self.tag}"


def log_file(name: str) -> LogFile | None:
    """Parse the name of a file of the log's archive; return None for any other name."""
    if (found := _LOG.fullmatch(name)) is None:
        return None
    after, sequence, term, time, size = map(int, found.groups()[:-1])
    last = Gtid(domain=0, server_id=term, sequence=sequence)
    file = LogFile(after=after, last=last, time=time, size=size, tag=found[6])
    return file if file.name == name else None


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """A manifest describes a backup in a store, and is written after all of the backup's parts.

    Attributes:
        format: `FULL_VERSION`, or `VERSION` for a differential backup.
        name: the backup's name, from `backup_name`.
        members: the names of the cluster's members, by which people tell clusters apart.
        last: the GTID of the backup's last transaction.
        began_at: the time at which the backup began, in seconds since 1970.
        ended_at: the time by which all of its transactions were committed.
        lineage: the term in which the cluster last continued from doubtful data; 0 if it never has.
        parts: the number of files that make up the backup file when they are joined.
        stored_bytes: their total size.
        checksum: the SHA-256 of the backup file.
        data_bytes: the uncompressed size of the data; 0 until release 0.4.0.
        settings: the settings that the backup records; None until release 0.4.0.
        compared_for: the ids of the suspicions whose comparison had found the backup's member right.
        base: the name of the full backup that a differential one depends on; empty for a full one.
        hashes: the SHA-256 of the file with the hashes of a full backup's blocks; empty if it has none.
    """

    format: int
    name: str
    members: tuple[str, ...]
    last: Gtid
    began_at: float
    ended_at: float
    lineage: int
    parts: int
    stored_bytes: int
    checksum: str
    data_bytes: int = 0
    settings: Settings | None = None
    compared_for: tuple[str, ...] = ()
    base: str = ""
    hashes: str = ""

    @property
    def member(self) -> str:
        """Return the name of the member that the backup was taken from."""
        return self.name.partition("-")[2]

    @property
    def part_names(self) -> list[str]:
        """Return the paths of the backup's parts within its cluster's directory, in order."""
        return [part_name(self.name, number) for number in range(1, self.parts + 1)]


class Suspicion(msgspec.Struct, frozen=True, kw_only=True):
    """A suspicion says that some backups and the log may not give the data that the cluster had.

    Attributes:
        id: the name of its cause, so that each is recorded once.
        reason: the cause, in words.
        backups: the names of the backups.
        after: the sequence number of the last transaction to which they restore rightly; 0 for none.
        tables: the tables that may differ; none if any may.
        request: the comparison without which any later backup is suspect too; None if none is needed.
        spared: the names of the other backups that existed when that comparison was requested.
        is_of_log: whether the cause is the transaction that follows `after`, so that a backup from before it
            is suspect whenever it was taken.
    """

    id: str
    reason: str
    backups: tuple[str, ...]
    after: int = 0
    tables: tuple[str, ...] = ()
    request: ComparisonRequest | None = None
    spared: tuple[str, ...] = ()
    is_of_log: bool = False

    def covers(self, backup: Manifest) -> bool:
        """Return whether the suspicion applies to a backup."""
        if backup.name in self.backups or (self.is_of_log and backup.last.sequence <= self.after):
            return True
        return self.request is not None and not (backup.name in self.spared or self.id in backup.compared_for)

    @property
    def name(self) -> str:
        """Return the path of its file within its cluster's directory."""
        return f"{SUSPICIONS}/{self.id}.json"

    @property
    def acceptance(self) -> str:
        """Return the path of the file by which an operator accepts a single node's data in spite of it."""
        return f"{DRILLS}/accepted-{self.id}"  # the uploader looks there often


def as_line(record: Manifest | Suspicion) -> bytes:
    """Return a record's file, whose line stays a line of its own when it follows a truncated one."""
    return b"\n%b\n" % msgspec.json.encode(record)


def drill_name(drill: Drill) -> str:
    """Return a path for a drill's report, which says all that status shows."""
    return f"{DRILLS}/{drill.at}-{drill.seconds}-{drill.outcome}-{secrets.token_hex(4)}"


def drill_of(name: str) -> Drill | None:
    """Parse the name of a drill's report; return None for any other name."""
    found = _DRILL.fullmatch(name)
    return Drill(at=int(found[1]), seconds=int(found[2]), outcome=found[3]) if found else None


def upload_of(name: str) -> str:
    """Return the name that a file has when its upload is complete."""
    return _PARTIAL.sub("", name)


def backup_name(began_at: float, node: str) -> str:
    """Return the name of a member's backup; names sort by time."""
    return f"{datetime.fromtimestamp(began_at, UTC):%Y%m%dT%H%M%SZ}-{node}"


def part_name(backup: str, number: int) -> str:
    """Return the path of a backup's part, counted from 1."""
    return f"backups/{backup}.{number:06d}"


def hashes_name(backup: str) -> str:
    """Return the path of the file with the hashes of a full backup's blocks."""
    return f"backups/{backup}.hashes"


def without_log_name(backup: str) -> str:
    """Return the path of the file which says that the log after a backup has expired."""
    return f"backups/{backup}.without-log"


def manifest_name(backup: str) -> str:
    """Return the path of a backup's manifest."""
    return f"{MANIFESTS}/{backup}.json"


def backup_of(name: str) -> str | None:
    """Return the name of the backup to which a file belongs; None if it belongs to none."""
    found = _PART.fullmatch(name) or _MANIFEST.fullmatch(name)
    return found[1] if found else None
