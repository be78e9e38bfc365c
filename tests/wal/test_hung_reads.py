"""The writer's reads from the disk keep no reader waiting."""

import contextlib

from wolfscale.wal import Record, Wal, WalOptions
from wolfscale.wal.files import OsFile


def test_writer_that_reads_does_not_hold_the_lock(tmp_path, monkeypatch):
    with contextlib.closing(Wal.open(tmp_path, options=WalOptions(segment_bytes=1, fsync=False))) as wal:
        for index in range(1, 6):
            wal.append([Record(index=index, term=1, kind=1, key=index, data=b"x")])
        locked, read_at = set(), OsFile.read_at
        monkeypatch.setattr(
            OsFile, "read_at", lambda *values: locked.add(wal._lock.locked()) or read_at(*values)
        )
        assert wal.newest_of_kind(1, 3).index == 3
        wal.truncate_prefix(2, b"")
        wal.append([Record(index=5, term=2, kind=1, key=5, data=b"y")])
        assert (wal.first_index, locked) == (3, {False})
