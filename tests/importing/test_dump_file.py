"""A dump is passed on whole, or its fault is named."""

import bz2
import gzip
import lzma
import shutil
import subprocess
from contextlib import contextmanager

import pytest

from wolfscale.importing.dump.additions import STAND_INS, Additions
from wolfscale.importing.dump.file import DumpFile
from wolfscale.importing.errors import ImportFailed

ROWS = b"-- MariaDB dump\n" + b"INSERT INTO t VALUES ('\xff\r\n');\n" * 9000
DUMP = ROWS + b"\n-- Dump completed on 2026-01-02 20:34:13\n"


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
    with pytest.raises(ImportFailed, match="is truncated"):
        await sent(tmp_path / "dump", pack(ROWS))
    with pytest.raises(ImportFailed, match=f"{program} -dc"):
        await sent(tmp_path / "dump", pack(DUMP), is_piped=True)


@pytest.mark.parametrize("is_piped", [False, True])
async def test_dump_is_taken_only_whole_and_as_it_was_written(tmp_path, is_piped):
    for data in (DUMP, ROWS + b"/*!40111 SET SQL_NOTES=@OLD_SQL_NOTES */;\n\n"):
        assert await sent(tmp_path / "dump", data, is_piped=is_piped) == data
    for data, cause in (
        *((each, "is truncated") for each in (b"", ROWS, ROWS[:-5], DUMP + ROWS[:40])),
        (DUMP.decode("latin1").encode("utf-16"), "UTF-16"),
        (DUMP.replace(b"\n", b"\r\n"), "line ends"),
    ):
        with pytest.raises(ImportFailed, match=cause):
            await sent(tmp_path / "dump", data, is_piped=is_piped)


@pytest.mark.parametrize("is_piped", [False, True])
@pytest.mark.parametrize(
    "end",
    [
        b"COMMIT;\n\n/*!40101 SET COLLATION_CONNECTION=@OLD_COLLATION_CONNECTION */;\n",
        b"ALTER TABLE `t`\n  MODIFY `id` int NOT NULL AUTO_INCREMENT;COMMIT;\n",
        b"SET FOREIGN_KEY_CHECKS=1;\n",
    ],
)
async def test_dump_of_phpmyadmin_is_taken_only_with_its_end(tmp_path, is_piped, end):
    rows = ROWS.replace(b"MariaDB dump", b"phpMyAdmin SQL Dump")
    assert await sent(tmp_path / "dump", rows + end, is_piped=is_piped) == rows + end
    # mariadb-dump --no-autocommit commits after each table.
    for data in (rows, rows + end[:-3], ROWS + b"COMMIT;\n"):
        with pytest.raises(ImportFailed, match="is truncated"):
            await sent(tmp_path / "dump", data, is_piped=is_piped)


def test_additions_come_where_needed_and_outside_programs_in_pieces_of_any_size():
    view = "\n/*!50001 SET @saved_cs_client          = @@character_set_client */;"
    other = f"\nDROP TABLE IF EXISTS `{'é' * 64}`;{{}}\n\nCREATE ALGORITHM=UNDEFINED VIEW v AS SELECT 1;"
    end = "\n/*!40101 SET COLLATION_CONNECTION=@OLD_COLLATION_CONNECTION */;"
    program = f"\nDELIMITER $$\nCREATE PROCEDURE p() SELECT '{(view + end) * 5}'$$\nDELIMITER ;"
    form = f"{program}{view}{{}}{view}{program}{other}{end}{{}}{end}"
    added = "".join(f" {each};" for each in STAND_INS)
    text = form.format("", "", "").encode()
    for size in range(1, len(text) + 1):
        additions = Additions()
        pieces = [*(text[at : at + size] for at in range(0, len(text), size)), b""]
        found = b"".join(map(additions.add_to, pieces))
        assert found.decode() == form.format(added, added, " FLUSH PRIVILEGES;")
