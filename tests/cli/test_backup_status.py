"""`wolfscale backup status` shows the backups' status, and no likely command becomes a directory."""

import time
from pathlib import Path

import pytest

from tests.support.statuses import member, node
from wolfscale.api.models import BackupStatus, NodeStatus
from wolfscale.cli import backup_status, main
from wolfscale.cli.common.exits import Exit


def run(*arguments: str) -> int:
    with pytest.raises(SystemExit) as ended:
        main(arguments)
    return int(ended.value.code or 0)


def uploaded(seconds_ago: float) -> BackupStatus:
    end = time.time() - seconds_ago
    return BackupStatus(
        targets={},
        keeper="node-2",
        place="/backups/cluster-1",
        restorable_from=end - 600,
        restorable_to=end,
        log_stale_at=end + 3600,
    )


@pytest.mark.parametrize(
    ("backup", "code", "words"),
    [
        (uploaded(0), Exit.OK, "node-2 uploads to /backups/cluster-1"),
        (uploaded(7200), Exit.FAILED, "\nerror: "),
        (None, Exit.FAILED, "no member that is up takes automatic backups"),
    ],
)
def test_backup_status_shows_the_backups_and_only_their_findings(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    backup: BackupStatus | None,
    code: Exit,
    words: str,
) -> None:
    async def fetch(*_: object, **__: object) -> NodeStatus:
        members = (member(1, writable=True), member(2), member(3, alive=False))
        return node(members=members).model_copy(update={"backup": backup})

    monkeypatch.setattr(backup_status, "fetch_status", fetch)
    assert run("backup", "status", "--endpoint", "http://db1:8080") == code
    said = "".join(capsys.readouterr())
    assert words in said
    assert "node-3" not in said


@pytest.mark.parametrize(
    ("line", "is_refused"),
    [
        ("backup show", True),
        ("backup verfy", True),
        ("backup --leader Status", True),
        ("archive status", True),
        ("backup ./show", False),
        ("backup create show", False),
        ("backup monday", False),
        ("archive history", False),
    ],
)
def test_likely_command_is_not_taken_for_a_new_directory(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    tmp_path: Path,
    line: str,
    is_refused: bool,
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "history").mkdir()
    assert run(*line.split(), "--config", "missing.toml") == Exit.USAGE
    said = capsys.readouterr().err
    assert (f"write ./{line.rsplit(maxsplit=1)[-1]}" if is_refused else "missing.toml") in said
