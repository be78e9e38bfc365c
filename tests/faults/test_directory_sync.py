"""A rename in a schema's directory survives a power cut wherever the node says so."""

import subprocess

import pytest
import trio

from tests.support.loop_disk import LoopDisk
from wolfscale.replication.mariadb.directory_sync import SchemaSync, make_synchronous
from wolfscale.replication.mariadb.filesystem import sync_file_system_now
from wolfscale.replication.recovery import clone_files

pytestmark = [pytest.mark.faults, pytest.mark.usefixtures("needs_disks")]


@pytest.mark.parametrize(
    ("file_system", "options", "unsynced"),
    [("ext4", "loop", ""), ("xfs", "loop,dirsync", ""), ("xfs", "loop", "xfs")],
)
def test_fact_16_rename_survives_a_power_cut_by_itself_or_after_a_sync(
    tmp_path, file_system, options, unsynced
):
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


def test_clone_syncs_no_single_file_and_its_schemas_are_synchronous_afterwards(tmp_path):
    def is_synchronous(path):
        return "D" in subprocess.check_output(["lsattr", "-d", path], text=True).split()[0]

    disk = LoopDisk(tmp_path / "image", data := tmp_path / "data", size_mb=320)
    try:
        make_synchronous(data)
        clone_files.begin(clone := data / clone_files.CLONE_DIRECTORY)
        (clone / "app").mkdir()
        assert (is_synchronous(data), is_synchronous(clone / "app")) == (True, False)
        clone_files.empty(data, clone)
        assert not is_synchronous(data)
        clone_files.move_in(data, clone, None)
        make_synchronous(data)
        assert (is_synchronous(data), is_synchronous(data / "app")) == (True, True)
    finally:
        disk.remove()
