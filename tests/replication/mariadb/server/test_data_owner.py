"""Data of a managed server that root has copied."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.requirements import Requirement
from wolfscale.host.children import Owner
from wolfscale.replication.mariadb.server.data_owner import claim_data
from wolfscale.replication.server_errors import DataDirectoryUnusable

SERVER = Owner(name="mysql", uid=4321, gid=4322)


@pytest.fixture
def data() -> Iterator[Path]:
    """In a directory that every user reaches."""
    parent = Path(tempfile.mkdtemp(prefix="wolfscale-owner-"))
    parent.chmod(0o755)
    directory = parent / "mysql"
    for name in ("shop", "lost+found"):
        (directory / name).mkdir(parents=True)
    (directory / "ibdata1").touch()
    (directory / "shop" / "orders.ibd").touch()
    yield directory
    shutil.rmtree(parent)


@pytest.mark.faults
@pytest.mark.requires(Requirement.ROOT)
def test_node_of_root_gives_the_data_back_to_the_servers_user(data: Path) -> None:
    claim_data(data, SERVER)
    assert {(path.stat().st_uid, path.stat().st_gid) for path in data.rglob("*")} == {(4321, 4322)}


@pytest.mark.faults
@pytest.mark.requires(Requirement.ROOT)
def test_node_of_another_user_names_the_command_for_root(data: Path) -> None:
    uid = 65534
    os.chown(data, uid, uid)
    os.chown(data / "shop", uid, uid)
    os.seteuid(uid)
    try:
        with pytest.raises(DataDirectoryUnusable, match=rf"ibdata1 does not belong .* `chown -R {uid}:"):
            claim_data(data, None)
    finally:
        os.seteuid(0)


@pytest.mark.faults
@pytest.mark.requires(Requirement.ROOT)
def test_files_that_are_always_roots_are_nothing_foreign(
    data: Path, caplog: pytest.LogCaptureFixture
) -> None:
    claim_data(data, SERVER)
    for name in ("lost+found", "mysql_upgrade_info"):
        (data / name).touch()
        os.chown(data / name, 0, 0)
    caplog.clear()
    claim_data(data, SERVER)
    assert not caplog.records


def test_data_of_its_own_user_is_left_as_it_is(data: Path) -> None:
    claim_data(data, None)
    claim_data(data / "absent", None)
