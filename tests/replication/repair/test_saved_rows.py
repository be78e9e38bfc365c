"""The files of replaced rows are deleted only when they are both old and large."""

import os
import time

from wolfscale.replication.repair.saved_rows import KEPT_BYTES, KEPT_DAYS, SavedRows


async def test_new_file_deletes_only_old_files_that_exceed_the_limit(tmp_path):
    saved = SavedRows.beside(tmp_path)
    directory = saved.path.parent
    directory.mkdir()
    files = {
        "20200104T000000Z.sql": (KEPT_DAYS - 1, 2 * KEPT_BYTES),
        "20200103T000000Z.sql": (KEPT_DAYS + 1, KEPT_BYTES - 10),
        "20200102T000000Z.sql": (KEPT_DAYS + 2, 11),
        "20200101T000000Z.sql": (KEPT_DAYS + 3, 10),
        "renamed.sql": (KEPT_DAYS + 4, 2 * KEPT_BYTES),
    }
    for name, (days, size) in files.items():
        (directory / name).touch()
        os.truncate(directory / name, size)
        os.utime(directory / name, (time.time() - days * 86400,) * 2)
    await saved.write("DO 1")
    assert files.keys() - {path.name for path in directory.iterdir()} == {"20200102T000000Z.sql"}
    assert saved.path.read_text().endswith("DO 1;\n")
