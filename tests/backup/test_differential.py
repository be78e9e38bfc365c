"""A differential backup and its base give the files of the stream that it was made from, or an error."""

import io
import itertools
import math
import random
import struct
import subprocess
import tempfile
import tracemalloc
import zlib
from contextlib import closing, suppress
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from tests.backup.sample_backup import HEADER
from wolfscale.backup import differential, joining
from wolfscale.backup.block_hashes import BlockHashes
from wolfscale.backup.differential import DifferentialWriter, HashingWriter
from wolfscale.backup.errors import BackupUnreadable, FullBackupNeeded
from wolfscale.backup.format import BLOCK_BYTES, PIECE_BYTES, Base, End
from wolfscale.backup.joining import JoinedReader
from wolfscale.backup.reader import BackupReader
from wolfscale.backup.writer import BackupWriter
from wolfscale.backup.xbstream import MAGIC, Splitter

CHUNK_BYTES = 4 * BLOCK_BYTES


def head(kind, path):
    return MAGIC + struct.pack("<BcI", 0, kind, len(path)) + path


def chunks_of(path, data, chunk_bytes=CHUNK_BYTES):
    for at in range(0, len(data), chunk_bytes):
        payload = data[at : at + chunk_bytes]
        yield head(b"P", path) + struct.pack("<QQI", len(payload), at, zlib.crc32(payload)) + payload
    yield head(b"E", path)


def stream_of(files, chance=None):
    """The files follow each other, or with a source of chance are interleaved."""
    queues, chunks = [list(chunks_of(path, data)) for path, data in files.items()], []
    while queues := [each for each in queues if each]:
        chunks.append((chance.choice(queues) if chance else queues[0]).pop(0))
    return b"".join(chunks)


def written(make_writer, stream, piece_bytes=50_000):
    writer = make_writer(file := io.BytesIO())
    for at in range(0, len(stream), piece_bytes):
        writer.write(stream[at : at + piece_bytes])
    checksum = writer.finish(End(gtid="0-3-7", data_bytes=writer.data_bytes, ended_at=2.0))
    return file.getvalue(), checksum


def backups_of(old, new, max_bytes=math.inf):
    with tempfile.TemporaryDirectory() as place:
        with closing(BlockHashes(Path(place, "hashes"))) as hashes:
            full, checksum = written(lambda file: HashingWriter(file, HEADER, hashes=hashes), old)
        with closing(BlockHashes(Path(place, "hashes"))) as hashes:
            base = Base(name="the base", checksum=checksum, data_bytes=len(old))
            options = {"base": base, "hashes": hashes, "max_bytes": max_bytes}
            return full, written(lambda file: DifferentialWriter(file, HEADER, **options), new)[0]


def reader_of(full, changes, scratch=None):
    own, base = BackupReader(io.BytesIO(changes), "the changes"), BackupReader(io.BytesIO(full), "the base")
    return JoinedReader(own, base, scratch)


def joined(full, changes):
    return b"".join(reader_of(full, changes).pieces())


def unpacked(stream):
    with tempfile.TemporaryDirectory() as place:
        subprocess.run(["mbstream", "-x", "-C", place], input=stream, check=True)
        return {bytes(path.relative_to(place)): path.read_bytes() for path in Path(place).iterdir()}


def contents(numbers, tail):
    """Blocks with the same number are equal, and 0 is empty."""
    blocks = (random.Random(n).randbytes(BLOCK_BYTES) if n else bytes(BLOCK_BYTES) for n in numbers)
    return b"".join(blocks) + b"x" * tail


FILES = st.dictionaries(
    st.sampled_from([b"a", b"b", b"c", b"d"]),
    st.builds(contents, st.lists(st.integers(0, 4), max_size=14), st.sampled_from([0, 1, 2, 9000])),
)


@settings(deadline=None)
@given(FILES, FILES, st.randoms(use_true_random=False))
def test_mbstream_finds_the_files_of_any_stream_in_the_joined_backups(old, new, chance):
    assert unpacked(joined(*backups_of(stream_of(old, chance), stream_of(new, chance)))) == new


def test_only_changed_blocks_are_stored_whatever_the_names_and_order_of_the_files():
    old = {b"%d" % n: contents(range(20 * n + 1, 20 * n + 21), 0) for n in range(6)}
    new = {b"renamed": old[b"5"], b"1": old[b"0"], b"0": old[b"1"], b"2": b"changed" + old[b"2"][7:]}
    new[b"3"] = old[b"3"] + contents([999], 0)
    full, changes = backups_of(stream_of(old), stream_of(new))
    assert 2 * BLOCK_BYTES < len(changes) < 2.25 * BLOCK_BYTES
    assert unpacked(joined(full, changes)) == new


def test_chunks_of_an_unknown_kind_and_all_later_ones_stay_last_and_in_order():
    a, b = (stream_of({name: contents([n] * 5, 0)}) for n, name in enumerate([b"a", b"b"], 1))
    rest = head(b"R", b"a") + struct.pack("<I", 1) + b"c" + a
    assert joined(*backups_of(a + b, b + a + rest)) == a + b + rest


def test_seek_stays_between_the_chunks_of_its_file():
    first, second, end = chunks_of(b"a", contents(range(1, 9), 0))
    stream = first + head(b"S", b"./a") + bytes(8) + second + end
    assert joined(*backups_of(stream, stream)) == stream


DAMAGE = st.lists(st.tuples(st.integers(0, 10**6), st.binary(max_size=3), st.integers(0, 3)), max_size=3)
SMALL = stream_of({b"a": b"one", b"b": b"two" * 9, b"c": b""})


def damaged(data, edits):
    data = bytearray(data)
    for place, new, count in edits:
        at = place % (len(data) + 1)
        data[at : at + count] = new
    return bytes(data)


@given(DAMAGE, st.integers(1, 60))
def test_splitter_returns_each_byte_of_any_stream_once(edits, piece_bytes):
    stream, splitter = damaged(SMALL, edits), Splitter()
    pieces = (stream[at : at + piece_bytes] for at in range(0, len(stream), piece_bytes))
    chunks = [*(chunk for piece in pieces for chunk in splitter.feed(piece)), *splitter.end()]
    assert b"".join(each.head + each.payload for each in chunks) == stream
    assert all(stream.startswith(each.payload, each.position) for each in chunks)


@settings(deadline=None)
@given(DAMAGE, DAMAGE)
def test_damaged_files_give_the_stream_or_are_refused(of_full, of_changes):
    full, changes = backups_of(SMALL, SMALL)
    with suppress(BackupUnreadable):
        assert unpacked(joined(damaged(full, of_full), damaged(changes, of_changes))) == unpacked(SMALL)


@settings(deadline=None)
@given(DAMAGE)
def test_wrong_records_in_an_intact_file_give_no_chunk_that_the_stream_lacks(edits):
    full, changes = backups_of(SMALL, SMALL)
    reader = BackupReader(io.BytesIO(changes), "")
    writer = BackupWriter(file := io.BytesIO(), reader.header)
    writer.write(damaged(b"".join(reader.records()), edits))
    writer.finish(reader.end)
    with suppress(BackupUnreadable):
        assert sorted(joined(full, file.getvalue()).split(MAGIC)) == sorted(SMALL.split(MAGIC))


@pytest.mark.parametrize("other", [{b"a": b"ONE", b"b": b"two"}, {b"a": b"one", b"b": b"TWO"}])
def test_another_base_is_refused_whether_or_not_it_has_the_blocks(other):
    _, changes = backups_of(stream_of({b"a": b"one", b"b": b"two"}), stream_of({b"a": b"one"}))
    with pytest.raises(BackupUnreadable, match="the base is not the base that the changes needs"):
        joined(backups_of(stream_of(other), b"")[0], changes)


def test_full_backup_keeps_its_format_and_a_differential_one_is_not_read_alone():
    full, changes = backups_of(SMALL, SMALL)
    assert full == written(lambda file: BackupWriter(file, replace(HEADER, base=None)), SMALL)[0]
    assert (full[:19], changes[:19]) == (b"wolfscale-backup 1\n", b"wolfscale-backup 2\n")
    with pytest.raises(BackupUnreadable, match="is a differential backup: name the store"):
        list(BackupReader(io.BytesIO(changes), "it").pieces())


def test_differential_backup_is_given_up_if_it_is_large_or_the_data_has_shrunk(monkeypatch):
    old, new = (stream_of({b"a": contents(numbers, 0)}) for numbers in ([1, 2, 3, 4], [1, 2, 5, 6]))
    backups_of(old, new, max_bytes=3 * BLOCK_BYTES)
    with pytest.raises(FullBackupNeeded, match="too much has changed"):
        backups_of(old, new, max_bytes=2 * BLOCK_BYTES)
    monkeypatch.setattr(differential, "SURPLUS_BYTES", 0)
    with pytest.raises(FullBackupNeeded, match="has shrunk"):
        backups_of(old, stream_of({b"a": contents([1, 2, 3], 0)}))


def test_join_returns_to_its_caller_while_it_only_reads(monkeypatch):
    monkeypatch.setattr(joining, "PIECES_AHEAD", 1)
    old = {b"dropped": contents(range(1, 400), 0), b"a": contents(range(400, 800), 0)}
    new = {b"a": contents((n + 1000 * bool(n % 4) for n in range(400, 800)), 0)}
    reader = reader_of(*backups_of(stream_of(old), stream_of(new)))
    read = [0, *(reader.stored_bytes for _ in reader.pieces())]
    assert max(after - before for before, after in itertools.pairwise(read)) < 3.1 * PIECE_BYTES


def test_join_needs_little_memory_and_frees_its_disk_as_it_goes(tmp_path, monkeypatch):
    monkeypatch.setattr(joining, "SHELF_FILE_BYTES", 1 << 20)
    monkeypatch.setattr(joining, "PIECES_AHEAD", 1)
    numbers = range(1, 2049)
    old, new = contents(numbers, 0), contents((n + 10**6 * (n % 2) for n in numbers), 0)
    reader = reader_of(*backups_of(stream_of({b"a": old}), stream_of({b"a": new})), tmp_path)
    restored = 0
    tracemalloc.start()
    try:
        for piece in reader.pieces():
            restored += len(piece)
            assert restored + sum(path.stat().st_size for path in tmp_path.glob("*/*")) < len(new) + (2 << 20)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < len(new) / 3
    assert not list(tmp_path.iterdir())
