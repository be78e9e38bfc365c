"""The disks that lose power in tests."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support import loop_disk
from tests.support.loop_disk import LoopDisk, LoopDiskError, why_unavailable

pytestmark = pytest.mark.faults


def test_dead_file_system_is_not_mounted_again_while_another_namespace_has_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    reason = why_unavailable(tmp_path)
    if reason is not None:
        pytest.skip(reason)
    disk = LoopDisk(tmp_path / "disk.img", tmp_path / "disk", size_mb=16)
    holder = ["unshare", "--mount", "--propagation", "private", "sh", "-c", "echo ready; read line"]
    try:
        with subprocess.Popen(holder, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
            assert other.stdout is not None
            assert other.stdout.readline() == b"ready\n"
            disk.fail()
            with monkeypatch.context() as patch:
                patch.setattr(loop_disk, "_UNMOUNT_SECONDS", 0.1)
                with pytest.raises(LoopDiskError, match="another mount namespace"):
                    disk.remount()
            other.communicate(b"\n")
        disk.remount()
        (disk.mount_point / "file").write_text("it writes again")
    finally:
        disk.remove()


def test_room_that_was_made_outlasts_a_power_cut(tmp_path):
    if reason := why_unavailable(tmp_path):
        pytest.skip(reason)
    disk = LoopDisk(tmp_path / "disk.img", tmp_path / "disk", size_mb=16)
    try:
        disk.fill()
        disk.remount()
        disk.make_room()
        disk.fail()
        disk.remount()
        assert shutil.disk_usage(disk.mount_point).free > 1 << 20
    finally:
        disk.remove()
