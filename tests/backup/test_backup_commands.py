"""`wolfscale backup` and `wolfscale restore` where nothing runs: their words and exit codes."""

from pathlib import Path

import pytest

from tests.backup.sample_backup import BACKUP
from wolfscale.cli import main
from wolfscale.cli.common.exits import Exit
from wolfscale.cli.common.transfer import shown_size


def run(*arguments: str) -> int:
    try:
        main(arguments)
    except SystemExit as ended:
        return int(ended.code or 0)
    return 0


@pytest.fixture
def config(tmp_path: Path) -> Path:
    path = tmp_path / "wolfscale.toml"
    path.write_text(f'[node]\nid = "db1"\ndata_dir = "{tmp_path / "data"}"\n')
    return path


@pytest.fixture
def backup(tmp_path: Path) -> Path:
    path = tmp_path / "backup"
    path.write_bytes(BACKUP)
    return path


def test_verify_says_what_is_in_a_whole_backup(backup: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run("backup", "verify", str(backup)) == Exit.OK
    words = capsys.readouterr().out
    for part in ("whole", "0-3-7", "db2", "10.11.19-MariaDB", "1970-01-01 00:00:02 UTC", "2.9 KiB"):
        assert part in words


def test_verify_of_a_damaged_backup_names_the_cause(backup: Path, capsys: pytest.CaptureFixture[str]) -> None:
    backup.write_bytes(BACKUP[:200])
    assert run("backup", "verify", str(backup)) == Exit.FAILED
    assert f"{backup} is truncated: it ends after 200 bytes" in capsys.readouterr().err


def test_backup_without_a_node_names_the_directory(
    config: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run("backup", "--config", str(config), str(tmp_path / "today")) == Exit.UNREACHABLE
    assert f"no node has been started in {tmp_path / 'data'}" in capsys.readouterr().err
    assert not (tmp_path / "today").exists()


@pytest.mark.parametrize("name", ["safe:db", "safe:", "s3://bucket/db", ":s3,env_auth:bucket"])
@pytest.mark.parametrize("command", ["backup", "backup create", "archive", "archive run"])
def test_remote_is_not_made_a_local_directory(config, tmp_path, monkeypatch, capsys, command, name):
    monkeypatch.chdir(tmp_path)
    assert run(*command.split(), name, "--config", str(config)) == Exit.USAGE
    assert f"{name} looks like a remote" in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == [config]


@pytest.mark.parametrize("command", ["backup verify", "backup list", "backup drill", "restore"])
def test_local_file_is_not_read_in_place_of_a_remote(config, backup, monkeypatch, capsys, command):
    monkeypatch.chdir(backup.parent)
    backup.rename("safe:db")
    assert run(*command.split(), "safe:db", "--config", str(config)) == Exit.USAGE
    assert "write ./safe:db for the local one" in capsys.readouterr().err
    assert run("backup", "verify", "./safe:db") == Exit.OK


def test_backup_of_a_witness_is_refused(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    config.write_text(config.read_text().replace("[node]", "[node]\nwitness = true"))
    assert run("backup", "create", "--config", str(config), "-") == Exit.FAILED
    assert "db1 is a witness and has no data" in capsys.readouterr().err


def test_restore_into_a_directory_in_use_changes_nothing(
    config: Path, backup: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "identity.json").write_text("{}")
    assert run("restore", str(backup), "--config", str(config)) == Exit.FAILED
    assert "is not empty (identity.json)" in capsys.readouterr().err
    assert {path.name for path in (tmp_path / "data").iterdir()} == {"identity.json", "lock"}


def test_restore_for_a_witness_is_refused(
    config: Path, backup: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    config.write_text(config.read_text().replace("[node]", "[node]\nwitness = true"))
    assert run("restore", str(backup), "--config", str(config)) == Exit.USAGE
    assert "db1 is a witness" in capsys.readouterr().err
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize(
    ("count", "words"), [(0, "0.0 KiB"), (1 << 20, "1.0 MiB"), (3 << 40, "3.0 TiB"), (5 << 50, "5120.0 TiB")]
)
def test_sizes_are_short(count: int, words: str) -> None:
    assert shown_size(count) == words
