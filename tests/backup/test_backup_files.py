"""A backup's file, written and read: what was put in comes out, and whatever happened to it is named."""

import io
import os
import struct
import zlib
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.backup.sample_backup import BACKUP, HEADER, written
from wolfscale.backup import places
from wolfscale.backup.errors import BackupNotWritten, BackupUnreadable
from wolfscale.backup.format import PIECE_BYTES, End, Kind
from wolfscale.backup.reader import BackupReader
from wolfscale.backup.writer import BackupWriter


def read(backup: bytes) -> bytes:
    return b"".join(BackupReader(io.BytesIO(backup), "it").pieces())


def why(backup: bytes) -> str:
    with pytest.raises(BackupUnreadable) as refused:
        read(backup)
    return str(refused.value)


@pytest.mark.parametrize("size", [0, 1, PIECE_BYTES - 1, PIECE_BYTES, 2 * PIECE_BYTES + 5])
def test_backup_of_any_size_gives_back_what_was_written(size: int) -> None:
    data = os.urandom(size)
    assert read(written(data[: size // 2], data[size // 2 :])) == data


def test_backup_tells_what_it_is_and_the_sum_of_its_file() -> None:
    file = io.BytesIO()
    writer = BackupWriter(file, HEADER)
    writer.write(b"x" * 1000)
    checksum = writer.finish(End(gtid="0-3-7", data_bytes=1000, ended_at=2.0))
    reader = BackupReader(io.BytesIO(file.getvalue()), "it")
    assert list(reader.pieces()) == [b"x" * 1000]
    assert reader.header == HEADER
    assert reader.end == End(gtid="0-3-7", data_bytes=1000, ended_at=2.0)
    assert reader.checksum == checksum
    assert reader.stored_bytes == writer.stored_bytes == len(file.getvalue())


@given(st.integers(0, len(BACKUP) - 1))
def test_backup_cut_anywhere_is_called_so(length: int) -> None:
    assert ("is truncated: it ends after" if length else "is empty") in why(BACKUP[:length])


@given(st.integers(0, len(BACKUP) - 1), st.integers(1, 255))
def test_backup_with_any_byte_changed_is_not_taken_for_whole(place: int, change: int) -> None:
    damaged = bytearray(BACKUP)
    damaged[place] ^= change
    assert why(bytes(damaged))


def test_damage_is_named_with_its_place() -> None:
    assert "is damaged before byte" in why(BACKUP.replace(b"0-3-7", b"0-3-8"))
    assert f"something follows its end, which is at byte {len(BACKUP)}" in why(BACKUP + b"\n")


def test_backup_that_lost_a_part_is_damaged() -> None:
    backup = written(b"a" * PIECE_BYTES, b"b" * PIECE_BYTES)
    part = struct.Struct(">BII")
    start = backup.index(b"\n") + 1
    start += part.size + part.unpack_from(backup, start)[1]
    kind, length, _ = part.unpack_from(backup, start)
    assert kind == Kind.DATA
    assert "not what was written" in why(backup[:start] + backup[start + part.size + length :])


def test_piece_that_claims_to_be_huge_is_damage_and_takes_no_memory() -> None:
    body = struct.pack("<I", 1 << 31) + b"x"
    start = BACKUP.index(b"\n") + 1
    part = struct.pack(">BII", Kind.HEADER, 2, zlib.crc32(b"{}")) + b"{}"
    assert "is damaged" in why(BACKUP[:start] + part)
    header_end = start + 9 + struct.unpack_from(">BII", BACKUP, start)[1]
    huge = struct.pack(">BII", Kind.DATA, len(body), zlib.crc32(body)) + body
    assert "is damaged" in why(BACKUP[:header_end] + huge + BACKUP[header_end:])


def test_file_of_something_else_is_no_backup() -> None:
    assert "is not a backup made by `wolfscale backup`" in why(b"\x1f\x8b" + bytes(100))


def test_backup_of_a_later_format_wants_a_newer_version() -> None:
    assert "has format 3, and this WolfScale reads formats up to 2" in why(
        BACKUP.replace(b"wolfscale-backup 1", b"wolfscale-backup 3", 1)
    )


def test_new_directory_holds_a_backup_that_only_its_owner_reads(tmp_path: Path) -> None:
    directory = tmp_path / "deep" / "today"
    with places.new(str(directory)) as file:
        file.write(BACKUP)
        with (
            pytest.raises(BackupUnreadable, match="is incomplete"),
            places.existing(str(directory)),
        ):
            pass
    with places.existing(str(directory)) as found:
        assert found.read() == BACKUP
    [file_path] = directory.iterdir()
    assert (directory.stat().st_mode & 0o777, file_path.stat().st_mode & 0o777) == (0o700, 0o600)
    with places.existing(str(file_path)) as found:
        assert found.read() == BACKUP


def test_directory_with_something_in_it_is_left_alone(tmp_path: Path) -> None:
    (tmp_path / "mine").touch()
    with pytest.raises(BackupNotWritten, match="is not empty"), places.new(str(tmp_path)):
        pass
    assert [path.name for path in tmp_path.iterdir()] == ["mine"]
    with pytest.raises(BackupUnreadable, match="holds no backup"), places.existing(str(tmp_path)):
        pass


def test_backup_that_fails_leaves_nothing(tmp_path: Path) -> None:
    def fail() -> None:
        with places.new(str(tmp_path / "today")) as file:
            file.write(b"some")
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        fail()
    assert not list(tmp_path.iterdir())
