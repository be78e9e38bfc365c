"""A rename in a schema's directory survives a power cut wherever the node says so."""

import subprocess

import pytest
import trio

from tests.support.loop_disk import LoopDisk, why_unavailable
from wolfscale.replication.mariadb.directory_sync import SchemaSync, make_synchronous
from wolfscale.replication.mariadb.filesystem import sync_file_system_now

pytestmark = pytest.mark.faults


@pytest.mark.parametrize(
    ("file_system", "options", "unsynced"),
    [("ext4", "loop", ""), ("xfs", "loop,dirsync", ""), ("xfs", "loop", "xfs")],
)
def test_fact_16_rename_survives_a_power_cut_by_itself_or_after_a_sync(
    tmp_path, file_system, options, unsynced
):
    if reason := why_unavailable(tmp_path):
        pytest.skip(reason)
    disk = LoopDisk(tmp_path / "image", data := tmp_path / "data", size_mb=320, file_system=file_system)
    try:
        disk.unmount()
        subprocess.run(["mount", "-o", options, disk.image, data], check=True)
        schemas = SchemaSync(data)
        assert make_synchronous(data) == unsynced
        (data / "app").mkdir()
        (data / "app/old.frm").touch()
        sync_file_system_now(data)
        (data / "app/old.frm").rename(data / "app/new.frm")
        if unsynced:
            trio.run(schemas.sync)
        disk.fail()
        disk.remount()
        assert [path.name for path in (data / "app").iterdir()] == ["new.frm"]
    finally:
        disk.remove()
