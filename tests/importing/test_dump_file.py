"""A dump is passed on whole, or its fault is named."""

import bz2
import gzip
import io
import lzma
import random
import shutil
import subprocess
import zipfile
from contextlib import contextmanager, suppress

import pytest

from wolfscale.importing.dump.file import DumpFile
from wolfscale.importing.errors import ImportFailed

DUMP = b"INSERT INTO t VALUES ('\xff\r\n');\n" * 19000


async def sent(path, data, *, is_piped=False):
    path.write_bytes(data)
    pieces = []

    async def take(piece):
        pieces.append(piece)

    with piped(path) if is_piped else path.open("rb") as file:
        await DumpFile(file, "all.sql").send(take, lambda *_: None)
    return b"".join(pieces)


@contextmanager
def piped(path):
    with subprocess.Popen(["cat", path], stdout=subprocess.PIPE) as process:
        yield process.stdout


def by(program):
    return lambda data: subprocess.check_output([program, "-c"], input=data)


@pytest.mark.parametrize(
    ("program", "pack"),
    [
        ("gzip", gzip.compress),
        ("bzip2", bz2.compress),
        ("xz", lzma.compress),
        ("zstd", by("zstd")),
        ("zstd", by("pzstd")),
    ],
)
async def test_compressed_file_is_unpacked_unless_damaged(tmp_path, program, pack):
    if not shutil.which(program):
        pytest.skip(f"{program} is not installed")
    assert await sent(tmp_path / "dump", pack(DUMP)) == DUMP
    with pytest.raises(ImportFailed, match="cannot read all"):
        await sent(tmp_path / "dump", pack(DUMP)[:-3])
    with pytest.raises(ImportFailed, match=f"{program} -dc"):
        await sent(tmp_path / "dump", pack(DUMP), is_piped=True)


@pytest.mark.parametrize("is_piped", [False, True])
async def test_text_is_passed_on_as_it_was_written_unless_in_utf16(tmp_path, is_piped):
    for data in (DUMP, b"", DUMP.replace(b"\n", b"\r\n")):
        assert await sent(tmp_path / "dump", data, is_piped=is_piped) == data
    with pytest.raises(ImportFailed, match="UTF-16"):
        await sent(tmp_path / "dump", DUMP.decode("latin1").encode("utf-16"), is_piped=is_piped)


def zipped(*names, data=DUMP, method=zipfile.ZIP_DEFLATED):
    with zipfile.ZipFile(file := io.BytesIO(), "w", method) as archive:
        for name in names:
            archive.writestr(name, data)
    return file.getvalue()


async def test_zip_archive_is_unpacked_if_it_has_one_file(tmp_path):
    assert await sent(tmp_path / "dump", zipped("a/", "a/a.sql", "__MACOSX/a/._a.sql")) == DUMP
    with pytest.raises(ImportFailed, match="of 2 files"):
        await sent(tmp_path / "dump", zipped("a.sql", "b.sql"))
    with pytest.raises(ImportFailed, match="funzip"):
        await sent(tmp_path / "dump", zipped("a.sql"), is_piped=True)


@pytest.mark.parametrize("method", [zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED])
async def test_damaged_zip_archive_never_gives_other_text(tmp_path, method):
    chance, whole = random.Random(method), zipped("a.sql", data=DUMP[:60], method=method)
    for at in range(4, len(whole)):
        with pytest.raises(ImportFailed, match="cannot read all"):
            await sent(tmp_path / "dump", whole[:at])
        with suppress(ImportFailed):
            assert (
                await sent(tmp_path / "dump", whole[:at] + chance.randbytes(1) + whole[at + 1 :]) == DUMP[:60]
            )
