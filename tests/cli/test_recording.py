"""Each command is recorded or declared read-only; one that no node hears leaves a note for its node."""

import getpass
import os
import socket
from pathlib import Path

import pytest

from wolfscale.cli import main
from wolfscale.cli.commands import COMMANDS, build_command, runnable_commands
from wolfscale.cli.common.audited import AUDITED
from wolfscale.cli.common.exits import Exit
from wolfscale.cluster.command_log import BEGUN, ENDED, FILE_PREFIX, log_stored
from wolfscale.common import logs
from wolfscale.demo.plan import free_ports


@pytest.fixture
def config(tmp_path: Path) -> Path:
    """The configuration of a stopped node. It has no secret, so each command fails before it acts."""
    (tmp_path / "lock").touch()
    path = tmp_path / "wolfscale.toml"
    address = f"127.0.0.1:{free_ports(1)[0]}"
    path.write_text(f'[node]\nid = "a"\ndata_dir = "{tmp_path}"\nbind_address = "{address}"\n')
    return path


def recorded(config: Path, *arguments: str) -> list[dict[str, str]]:
    with pytest.raises(SystemExit):
        main([*arguments, "--config", str(config)])
    lines: list[dict[str, str]] = []
    with logs.subscription(lambda line: lines.append({"event": line.text, **line.fields})):
        log_stored(config.parent)
    return lines


def test_each_command_is_recorded_or_declared_read_only() -> None:
    names = {whole for name in COMMANDS for whole, _ in runnable_commands(name, build_command(name))}
    assert names == AUDITED.keys(), "add the command to the table in cli/common/audited.py"


def test_command_without_a_running_node_is_logged_once_with_who_and_its_outcome(
    config: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SUDO_USER", "alice")
    begun, ended = recorded(config, "undo", "0-1-5", "0-1-7", "--yes")
    assert {
        "event": BEGUN,
        "command": "undo run",
        "arguments": f"0-1-5 0-1-7 --yes --config {config}",
        "who": getpass.getuser(),
        "sudo_user": "alice",
        "machine": socket.gethostname(),
        "pid": str(os.getpid()),
        "origin": "data directory",
    }.items() <= begun.items()
    assert ended == begun | {"event": ENDED, "exit_code": str(int(Exit.USAGE)), "at": ended["at"]}
    assert not list(config.parent.glob(f"{FILE_PREFIX}*"))


@pytest.mark.parametrize(
    ("arguments", "shown"),
    [
        (["import", "start", "mover@old:3306", "shop", "--jobs", "2"], "mover@old:3306 shop --jobs 2"),
        (["import", "start", "mover:hunter2@old", "shop"], "'[hidden]' shop"),
        (["import", "dump", "a b.sql", "--execute", "DO 'hunter2'"], "'a b.sql' --execute '[hidden]'"),
        (["import", "resume", "--instead", "DO 'hunter2'"], "--instead '[hidden]'"),
        (
            ["restore-tables", "a.b", "--into", "c", "--from", ":s3,key=hunter2:x"],
            "a.b --into c --from '[hidden]'",
        ),
        (
            ["account", "create", "b", "--superuser", "--password-file", "-"],
            "b --superuser --password-file -",
        ),
    ],
)
def test_arguments_are_logged_unless_they_may_hold_a_value(
    config: Path, arguments: list[str], shown: str
) -> None:
    assert {line["arguments"] for line in recorded(config, *arguments)} == {f"{shown} --config {config}"}


def test_read_only_command_leaves_no_note(config: Path) -> None:
    assert recorded(config, "import", "status") == []


def test_directory_that_no_node_has_used_gets_no_note(config: Path) -> None:
    (config.parent / "lock").unlink()
    assert recorded(config, "time-zones") == []


def test_damaged_note_is_reported_and_hides_no_other(config: Path) -> None:
    damaged = config.with_name(f"{FILE_PREFIX}0")
    damaged.write_text("{")
    warning, begun, ended = recorded(config, "time-zones")
    assert (warning["path"], begun["event"], ended["event"]) == (str(damaged), BEGUN, ENDED)
