"""This module makes a store's manifests, files of the log and listing, with a transaction every 10 s."""

from msgspec.structs import replace

from wolfscale.backup.store.expiry import Retention, expired
from wolfscale.backup.store.names import (
    FULL_VERSION,
    VERSION,
    LogFile,
    Manifest,
    as_line,
    backup_name,
    manifest_name,
)
from wolfscale.mysql.binlog.gtid import Gtid

START = 1_800_000_000


def gtid(sequence: int) -> Gtid:
    return Gtid(domain=0, server_id=3, sequence=sequence)


def backup(sequence: int, *, version: int = FULL_VERSION, clock: int = 0) -> Manifest:
    ended = START + 10 * sequence + 5.5 + clock
    return Manifest(
        format=version,
        name=backup_name(ended - 1, "db-2.x"),
        members=("db-2.x",),
        last=gtid(sequence),
        began_at=ended - 1,
        ended_at=ended,
        lineage=0,
        parts=2,
        stored_bytes=14,
        checksum="",
    )


def differential(sequence: int, base: Manifest, *, clock: int = 0) -> Manifest:
    return replace(backup(sequence, version=VERSION, clock=clock), base=base.name)


def expired_files(catalog, *, now, keep, spare=0, wanted=()):
    return expired(catalog, Retention(seconds=keep, spare=spare), now=now, wanted=wanted).files


def log(after: int, last: int) -> LogFile:
    return LogFile(after=after, last=gtid(last), time=START + 10 * last, size=9, tag="ab")


def listing(backups: list[Manifest], files: list[LogFile]) -> tuple[dict[str, int], str]:
    sizes = {file.name: file.size for file in files}
    for each in backups:
        sizes |= dict.fromkeys([*each.part_names, manifest_name(each.name)], 7)
    return sizes, b"".join(as_line(each) for each in backups).decode()
