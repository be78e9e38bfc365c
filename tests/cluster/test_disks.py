"""A node does not take a directory whose disk is not mounted for that of a new member."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.requirements import Requirement
from wolfscale.cluster.disks import DiskNotMounted, require_disks

pytestmark = pytest.mark.requires(Requirement.MOUNTS)


@contextmanager
def new_disk(point: Path) -> Iterator[None]:
    point.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", point], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", point], check=True)


@pytest.mark.parametrize("name", ["disk", "disk/node", "link"])
def test_directory_is_refused_without_its_disk_but_not_on_a_new_one(tmp_path: Path, name: str) -> None:
    record, directory = tmp_path / "record", tmp_path / name
    (tmp_path / "link").symlink_to("disk/node")
    with new_disk(tmp_path / "disk"):
        require_disks(record, directory)
    require_disks(record, tmp_path / "another")
    with pytest.raises(DiskNotMounted, match=f"not mounted at {tmp_path}/disk: .* remove {record}") as raised:
        require_disks(record, directory)
    assert "--bootstrap" not in str(raised.value)
    with new_disk(tmp_path / "disk"):
        require_disks(record, directory)


def test_data_that_was_moved_off_its_disk_needs_it_no_longer(tmp_path: Path) -> None:
    record, directory = tmp_path / "record", tmp_path / "disk"
    with new_disk(directory):
        require_disks(record, directory)
    (directory / "identity.json").touch()
    require_disks(record, directory)
    (directory / "identity.json").unlink()
    require_disks(record, directory)
    assert record.read_text() == "{}\n"


def test_node_without_a_disk_of_its_own_writes_no_record(tmp_path: Path) -> None:
    require_disks(tmp_path / "record", tmp_path / "node")
    assert not any(tmp_path.iterdir())
