"""The directory that a clone goes into, and what may lie in it."""

import os
from pathlib import Path

import pytest

from wolfscale.replication.recovery.clone_files import ASIDE, set_aside
from wolfscale.replication.server_errors import CloneFailed


def data_directory(path: Path, *schemas: str) -> Path:
    for schema in schemas:
        (path / schema).mkdir(parents=True)
    (path / "ibdata1").touch()
    return path


@pytest.mark.parametrize(
    "schemas",
    [
        ("mysql", "performance_schema", "sys", "test", "#innodb_temp"),
        ("mysql", "wolfscale", "shop"),
        ("shop",),  # a copy that was not whole yet
    ],
)
def test_data_that_nobody_misses_stays_for_the_clone_to_replace(
    tmp_path: Path, schemas: tuple[str, ...]
) -> None:
    directory = data_directory(tmp_path / "data", *schemas)
    if "test" in schemas:
        (directory / "test" / "db.opt").touch()
    assert set_aside(directory) is None
    assert (directory / "ibdata1").exists()


def test_databases_of_before_the_cluster_are_moved_whole(tmp_path: Path) -> None:
    directory = data_directory(tmp_path / "data", "mysql", "shop")
    directory.chmod(0o750)
    aside = set_aside(directory)
    assert aside == tmp_path / f"data{ASIDE}"
    assert {path.name for path in aside.iterdir()} == {"mysql", "shop", "ibdata1"}
    assert os.listdir(directory) == []
    assert directory.stat().st_mode & 0o777 == 0o750


def test_directory_of_logs_is_no_database_and_stays_where_the_server_expects_it(tmp_path: Path) -> None:
    directory = data_directory(tmp_path / "data", "mysql", "logs")
    (directory / "logs" / "audit.log").write_text("a login")
    assert set_aside(directory) is None
    (directory / "shop").mkdir()
    assert set_aside(directory) is not None
    assert [path.name for path in directory.rglob("*")] == ["logs", "audit.log"]


def test_database_test_is_somebodys_once_it_has_a_table(tmp_path: Path) -> None:
    directory = data_directory(tmp_path / "data", "mysql", "test")
    for name in ("db.opt", "kept.frm", "kept.ibd"):
        (directory / "test" / name).touch()
    aside = set_aside(directory)
    assert aside is not None
    assert (aside / "test" / "kept.ibd").exists()


def test_databases_that_cannot_be_moved_are_named_and_left(tmp_path: Path) -> None:
    directory = data_directory(tmp_path / "data", "mysql", "shop")
    data_directory(tmp_path / f"data{ASIDE}", "mysql")
    with pytest.raises(CloneFailed, match=r"\(shop\).*empty the directory"):
        set_aside(directory)
    assert (directory / "shop").exists()
