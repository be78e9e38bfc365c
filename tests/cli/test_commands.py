"""The command line as a user meets it: output, exit codes, next steps, no tracebacks."""

import json
import re
import socket
import subprocess
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import pytest
import trio

from tests.support.paths import ROOT
from tests.support.statuses import altering, follower, member, node
from wolfscale.api.client import Access, Diagnosis
from wolfscale.api.dashboard_models import Finding, Severity
from wolfscale.api.errors import NodeUnreachableError
from wolfscale.api.models import (
    DatabaseState,
    FailoverStatus,
    NodeStatus,
)
from wolfscale.cli import main, status
from wolfscale.cli.commands import GROUPS
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.errors import InvariantError
from wolfscale.replication.recovery.node_record import RECORD_FILE, DataState, RecordStore
from wolfscale.wal import WalError

VALID = '[node]\nid = "node-1"\n[api]\nbind_address = "0.0.0.0:9999"\n'


def run(*arguments: str) -> int:
    with pytest.raises(SystemExit) as ended:
        main(arguments)
    return int(ended.value.code or 0)


@pytest.fixture
def config(tmp_path: Path) -> Path:
    path = tmp_path / "wolfscale.toml"
    path.write_text(VALID)
    return path


@pytest.fixture
def responding(monkeypatch: pytest.MonkeyPatch) -> dict[str, NodeStatus]:
    """Nodes by endpoint, instead of real ones."""
    nodes: dict[str, NodeStatus] = {}

    def fetch(endpoint: str, *, access: Access) -> NodeStatus:
        if endpoint not in nodes:
            raise NodeUnreachableError(endpoint, "Connection refused")
        return nodes[endpoint]

    def diagnose(endpoint: str, *, access: Access) -> Diagnosis:
        return Diagnosis(status=fetch(endpoint, access=access), findings=())

    monkeypatch.setattr(status, "fetch_status", fetch)
    monkeypatch.setattr(status, "fetch_diagnosis", diagnose)
    return nodes


def test_version_is_printed(capsys: pytest.CaptureFixture[str]) -> None:
    assert run("--version") == 0
    assert capsys.readouterr().out.startswith("wolfscale ")


def test_validate_of_a_valid_file_says_so(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run("validate", "--config", str(config)) == 0
    output = capsys.readouterr().out
    assert "is valid: node node-1, managed MariaDB" in output
    assert "workers = 1, buffer_pool_mb = 128" in output


@pytest.mark.parametrize(("data", "looks"), [(DataState.UNFINISHED, True), (DataState.PRESENT, False)])
def test_validate_looks_at_the_server_until_it_is_the_nodes(
    data: DataState, looks: bool, config: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    own = config.parent / "own"
    own.mkdir()
    server = f"host = 'localhost'\npassword = 'secret'\ndata_dir = '{own}-mysql'\nsocket = '{own}-socket'"
    config.write_text(f"[node]\nid = 'node-1'\ndata_dir = '{own}'\n[database]\n{server}\n")
    trio.run(partial(RecordStore.open(own / RECORD_FILE).update, data=data))
    assert run("validate", "--config", str(config)) == (Exit.FAILED if looks else Exit.OK)
    assert (f"the MariaDB server on {own}-mysql" in capsys.readouterr().out) == looks


def test_validate_lists_every_problem_with_file_and_line(
    config: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    config.write_text(VALID + "[wal]\nfsink = true\nsegment_size_mb = 0\n")
    assert run("validate", "--config", str(config)) == Exit.USAGE
    error = capsys.readouterr().err
    assert f"{config}:6: wal.fsink: unknown key; did you mean fsync?" in error
    assert f"{config}:7: wal.segment_size_mb: must be at least 1" in error
    assert "next: correct" in error
    assert "Traceback" not in error


def test_command_without_configuration_says_where_it_looked(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("WOLFSCALE_CONFIG", raising=False)
    monkeypatch.setattr("wolfscale.config.reading.SYSTEM_CONFIG", tmp_path / "none")
    assert run("validate") == Exit.USAGE
    assert "./wolfscale.toml" in capsys.readouterr().err


@pytest.mark.parametrize("arguments", [["validate", "--confg", "x"], ["status", "extra"]])
def test_wrong_command_line_exits_with_usage(arguments: Sequence[str]) -> None:
    assert run(*arguments) == Exit.USAGE


@pytest.mark.parametrize("option", ["-c", "--config=x"])
def test_option_before_its_command_is_told_its_place(option: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(option, "status") == Exit.USAGE
    said = capsys.readouterr().err
    assert f"No such option: {option.partition('=')[0]}. A command's options stand behind it" in said
    assert run("--", "status", "--help") == Exit.OK


def test_status_shows_each_member_and_its_verdict(
    responding: dict[str, NodeStatus], capsys: pytest.CaptureFixture[str]
) -> None:
    responding["http://x:1"] = node(members=(member(1, writable=True), member(2, alive=False), member(3)))
    assert run("status", "--endpoint", "http://x:1") == 0
    out = capsys.readouterr().out
    assert all(f"node-{number}" in out for number in (1, 2, 3))
    assert "takes writes" in out
    assert "not responding" in out
    assert "node-1 answers: term 3, leader node-1; it can serve clients" in out


@pytest.mark.parametrize(
    ("failover", "expected"),
    [
        (FailoverStatus(spare_leaders=1, successor="b", seconds=4.2), "about 4 s now, to b; 1 more may fail"),
        (FailoverStatus(spare_leaders=4, successor="b", seconds=0.0), "about 1 s now, to b; 2 more may fail"),
        (FailoverStatus(spare_leaders=0), "no failover is possible now"),
        (None, "it can serve clients"),
    ],
)
def test_status_ends_with_what_a_failover_would_take(
    responding: dict[str, NodeStatus],
    capsys: pytest.CaptureFixture[str],
    failover: FailoverStatus | None,
    expected: str,
) -> None:
    five = node(members=tuple(member(number, writable=number == 1) for number in range(1, 6)))
    responding["http://x:1"] = five.model_copy(update={"failover": failover})
    assert run("status", "--endpoint", "http://x:1") == 0
    out = capsys.readouterr().out
    assert "2 (0.2 s)" in out
    assert out.rstrip().endswith(expected)


def test_status_shows_each_members_progress_in_a_schema_change(
    responding: dict[str, NodeStatus], capsys: pytest.CaptureFixture[str]
) -> None:
    responding["http://x:1"] = altering(node(), "shop.[red]a\x1b[2J\nb")
    assert run("status", "--endpoint", "http://x:1") == 0
    assert capsys.readouterr().out.splitlines()[-4:] == [
        "schema change of shop.[red]a?[2J?b",
        "  node-1: done",
        "  node-2: not begun",
        "  node-3: copying rows, 57% (began 3 minutes ago)",
    ]


def test_status_shows_what_is_wrong_and_what_to_do(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def found(endpoint: str, *, access: Access) -> Diagnosis:
        finding = Finding(severity=Severity.WARNING, what="node-3 [lags]", next_step="wait")
        return Diagnosis(status=node(), findings=(finding,))

    monkeypatch.setattr(status, "fetch_diagnosis", found)
    assert run("status", "--endpoint", "http://x:1") == 0
    assert capsys.readouterr().out.splitlines()[-2:] == ["warning: node-3 [lags]", "  next: wait"]


def test_status_of_a_node_that_cannot_serve_exits_with_failure(
    responding: dict[str, NodeStatus], capsys: pytest.CaptureFixture[str]
) -> None:
    responding["http://x:1"] = node(state=DatabaseState.FAILED, reason="disk full", writable=False)
    assert run("status", "--endpoint", "http://x:1") == Exit.FAILED
    assert "disk full" in capsys.readouterr().out


def test_status_as_json_is_the_nodes_response(
    responding: dict[str, NodeStatus], capsys: pytest.CaptureFixture[str]
) -> None:
    responding["http://x:1"] = follower()
    assert run("status", "-e", "http://x:1", "--json") == 0
    assert NodeStatus.model_validate(json.loads(capsys.readouterr().out)) == follower()


def test_status_asks_the_configured_endpoint(responding: dict[str, NodeStatus], config: Path) -> None:
    responding["http://127.0.0.1:9999"] = follower()
    assert run("status", "--config", str(config)) == 0


def test_status_without_a_response_says_what_to_do(
    responding: dict[str, NodeStatus], capsys: pytest.CaptureFixture[str]
) -> None:
    assert run("status", "--endpoint", "http://x:1") == Exit.UNREACHABLE
    error = capsys.readouterr().err
    assert "no response from http://x:1: Connection refused" in error
    assert "next: check that the node is running" in error


def test_info_shows_the_configuration_without_its_secrets(
    config: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    config.write_text(
        VALID + '[database]\npassword = "correct-horse"\n[cluster]\nsecret = "battery-staple-0"\n'
    )
    assert run("info", "--config", str(config)) == 0
    out = capsys.readouterr().out
    assert "cluster secret" in out
    assert "correct-horse" not in out
    assert "battery-staple" not in out


def test_errors_of_a_nursery_are_told_like_single_ones(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise ExceptionGroup(
            "", [CommandError("first", exit_code=Exit.USAGE, next_step="try"), WalError("second")]
        )

    monkeypatch.setattr(status, "fetch_diagnosis", fail)
    assert run("status", "-e", "http://x:1") == Exit.USAGE
    error = capsys.readouterr().err
    assert "wolfscale: first\n  next: try" in error
    assert "wolfscale: second" in error


def test_interrupted_nursery_ends_a_command_without_a_traceback(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object, **__: object) -> None:
        raise BaseExceptionGroup("", [ExceptionGroup("", [WalError("x")]), KeyboardInterrupt()])

    monkeypatch.setattr(status, "fetch_diagnosis", fail)
    assert run("status", "-e", "http://x:1") == Exit.INTERRUPTED


@pytest.mark.parametrize(
    "bug",
    [InvariantError("broken"), ExceptionGroup("", [WalError("x"), ValueError("bug")]), ValueError("bug")],
)
def test_bugs_keep_their_traceback(monkeypatch: pytest.MonkeyPatch, bug: Exception) -> None:
    def fail(*_: object, **__: object) -> None:
        raise bug

    monkeypatch.setattr(status, "fetch_diagnosis", fail)
    with pytest.raises(type(bug)):
        main(["status", "-e", "http://x:1"])


def test_page_of_the_command_line_has_every_exit_code() -> None:
    page = (ROOT / "docs" / "command-line.md").read_text(encoding="utf-8")
    assert re.findall(r"^\| (\d+) \|", page, re.MULTILINE) == [str(code.value) for code in Exit]


def test_every_command_has_help_and_the_program_lists_them() -> None:
    # In a process of its own: this imports everything, which takes its time and stays.
    response = subprocess.run(
        [sys.executable, "-m", "wolfscale", "--help"], capture_output=True, text=True, check=False
    )
    assert response.returncode == 0, response.stderr
    for command in ("start", "proxy", "status", "info", "validate", "account", "wal", "demo"):
        assert command in response.stdout
    assert "Exit codes" in response.stdout


def test_help_lists_each_command_in_its_group_with_its_whole_summary(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    assert run("--help") == Exit.OK
    sections = [section.splitlines() for section in capsys.readouterr().out.split("\n\n")]
    listed = {heading: [line.split(maxsplit=1) for line in lines] for heading, *lines in sections}
    for heading, group in GROUPS.items():
        assert listed[f"{heading}:"] == [list(entry) for entry in group.items()]


def test_demo_with_taken_ports_names_them(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        code = run("demo", "--nodes", "1", "--dir", str(tmp_path / "d"), "--http-port", str(port))
    assert code == Exit.FAILED
    assert str(port) in capsys.readouterr().err
    assert not (tmp_path / "d").exists()


def test_tour_with_too_few_nodes_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    assert run("demo", "--tour", "--nodes", "2") == Exit.USAGE
    assert "3 nodes" in capsys.readouterr().err


def test_proxy_with_an_unusable_address_is_refused(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run("proxy", "--listen", "3307", "--config", str(config)) == Exit.USAGE
    assert "has no port" in capsys.readouterr().err
    assert run("proxy", "--listen", "0.0.0.0:3307", "--config", str(config)) == Exit.USAGE
    assert "--peer" in capsys.readouterr().err
