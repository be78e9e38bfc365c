"""`wolfscale status` and `status --check` show the findings that a node would report."""

from collections.abc import Callable

import pytest

from tests.support.statuses import follower, member, node
from wolfscale.api.client import Diagnosis
from wolfscale.api.dashboard_models import History
from wolfscale.api.errors import EndpointInvalidError, NodeUnreachableError, TokenRefusedError
from wolfscale.api.findings.checks import findings
from wolfscale.api.models import DatabaseState, DatabaseStatus, LockStatus, NodeStatus, RaftRole
from wolfscale.cli import main, status

URL = "http://db1:8080"
ONE_DEAD = node(members=(member(1, writable=True), member(2), member(3, alive=False)))
TWO_DEAD = node(
    role=RaftRole.FOLLOWER,
    state=DatabaseState.REPLICA,
    writable=False,
    leader=None,
    members=(member(1), member(2, alive=False), member(3, alive=False)),
)
WITNESS = node(
    3,
    role=RaftRole.WITNESS,
    state=DatabaseState.NONE,
    writable=False,
    members=(
        member(1, writable=True),
        member(2),
        member(3, suffrage="witness").model_copy(
            update={"database": DatabaseStatus(state=DatabaseState.NONE)}
        ),
    ),
)
Run = Callable[..., tuple[int, list[str]]]


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Run:
    def run_status(response: NodeStatus | Exception, *options: str) -> tuple[int, list[str]]:
        def fetch(*_: object, **__: object) -> Diagnosis:
            if isinstance(response, Exception):
                raise response
            return Diagnosis(status=response, findings=findings(response, History(), ()))

        monkeypatch.setattr(status, "fetch_diagnosis", fetch)
        monkeypatch.setenv("COLUMNS", "80")
        with pytest.raises(SystemExit) as ended:
            main(["status", "--endpoint", URL, *options])
        return int(ended.value.code or 0), capsys.readouterr().out.splitlines()

    return run_status


@pytest.mark.parametrize("seen", [node(), follower(), WITNESS], ids=["leader", "follower", "witness"])
def test_check_of_a_healthy_cluster_is_ok(run: Run, seen: NodeStatus) -> None:
    assert run(seen, "--check") == (0, ["WOLFSCALE OK - node-1 takes writes; voters up: 3 of 3"])


def test_check_with_a_dead_voter_warns_while_status_succeeds(run: Run) -> None:
    code, (first, *rest) = run(ONE_DEAD, "--check")
    assert code == 1
    assert first.startswith("WOLFSCALE WARNING - node-3")
    assert len(rest) == len(findings(ONE_DEAD, History(), ()))
    assert run(ONE_DEAD)[0] == 0


def test_status_and_check_say_that_writes_wait_for_a_lock(run: Run) -> None:
    locked = {"database": DatabaseStatus(state=DatabaseState.PRIMARY, lock=LockStatus(seconds=3))}
    seen = node(members=(member(1, writable=True).model_copy(update=locked), member(2), member(3)))
    code, lines = run(seen)
    text = " ".join(" ".join(lines).split())
    assert code == 0
    assert "node-1 leader writes wait primary" in text
    assert "it can serve clients, but writes wait: a session holds a lock on the leader node-1" in text
    code, [first, *_] = run(seen, "--check")
    assert (code, first[:31]) == (1, "WOLFSCALE WARNING - writes wait")


@pytest.mark.parametrize(
    ("response", "code", "state"),
    [
        (TWO_DEAD, 2, "CRITICAL"),
        (node(state=DatabaseState.PROMOTING, writable=False, members=(member(1), member(2))), 2, "CRITICAL"),
        (NodeUnreachableError(URL, "refused |\nagain"), 2, "CRITICAL"),
        (TokenRefusedError(URL, status=401, token_given=False), 3, "UNKNOWN"),
        (EndpointInvalidError(URL), 3, "UNKNOWN"),
        (ValueError("a bug"), 3, "UNKNOWN"),
    ],
)
def test_check_tells_an_outage_from_its_own_failure(
    run: Run, response: NodeStatus | Exception, code: int, state: str
) -> None:
    found, lines = run(response, "--check")
    assert found == code
    assert lines[0].startswith(f"WOLFSCALE {state} - ")
    assert not any("|" in line for line in lines)


@pytest.mark.parametrize("option", ["--nonsense", "extra", "--json", "--watch", "--token-file=/nonexistent"])
def test_check_with_a_wrong_command_line_is_unknown(run: Run, option: str) -> None:
    code, [line] = run(node(), option, "--check")
    assert code == 3
    assert line.startswith("WOLFSCALE UNKNOWN - ")


@pytest.mark.parametrize("seen", [ONE_DEAD, TWO_DEAD])
def test_status_with_findings_fits_80_columns(run: Run, seen: NodeStatus) -> None:
    _, lines = run(seen)
    assert max(map(len, lines)) <= 80
    assert all(
        found.next_step in " ".join(" ".join(lines).split()) for found in findings(seen, History(), ())
    )
