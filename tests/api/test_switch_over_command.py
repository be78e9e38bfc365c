"""`wolfscale switch-over` against a served HTTP side: what it asks for, says and ends with."""

from collections.abc import Sequence

import pytest
import trio

from tests.api.api_serving import Source, serving
from wolfscale.api.client import switch_over
from wolfscale.api.services import Services
from wolfscale.api.switching import SwitchedOver, SwitchOverFailed
from wolfscale.cli import main
from wolfscale.cli import switch_over as module


class Switch:
    """Stands for the node; remembers what it was asked for."""

    def __init__(self, failure: SwitchOverFailed | None = None) -> None:
        self.asked: list[str | None] = []
        self._failure = failure

    async def switch_over(self, to: str | None, **_: object) -> SwitchedOver:
        self.asked.append(to)
        if self._failure is not None:
            raise self._failure
        return SwitchedOver(leader=to or "node-3", term=7, changed=True, seconds=0.25)


def run(*arguments: str) -> int:
    with pytest.raises(SystemExit) as ended:
        main(["switch-over", "--endpoint", "http://127.0.0.1:1", *arguments])
    return int(ended.value.code or 0)


@pytest.mark.parametrize("to", ["node-2", None])
async def test_switch_over_is_posted_and_gets_a_response(to: str | None) -> None:
    switch = Switch()
    async with serving(services=Services(status=Source(), leader=switch)) as port:
        done = await switch_over(f"http://127.0.0.1:{port}", to, timeout_seconds=30)
    assert switch.asked == [to]
    assert (done.leader, done.term, done.changed) == (to or "node-3", 7, True)


async def test_switch_over_refused_by_the_node_says_why() -> None:
    switch = Switch(SwitchOverFailed("not_a_voter", 409, "node-2 is a learner and cannot lead"))
    async with serving(services=Services(status=Source(), leader=switch)) as port:
        with pytest.raises(SwitchOverFailed, match="is a learner") as failure:
            await switch_over(f"http://127.0.0.1:{port}", "node-2", timeout_seconds=30)
    assert (failure.value.word, failure.value.status) == ("not_a_voter", 409)


@pytest.fixture
def responses(monkeypatch: pytest.MonkeyPatch) -> list[SwitchedOver | Exception]:
    """What the node says to the command, the first first."""
    responses: list[SwitchedOver | Exception] = []

    async def ask(endpoint: str, to: str | None, **_: object) -> SwitchedOver:
        await trio.lowlevel.checkpoint()
        response = responses.pop(0)
        if isinstance(response, Exception):
            raise response
        return response

    monkeypatch.setattr(module, "switch_over", ask)
    return responses


@pytest.mark.parametrize(
    ("changed", "words"), [(True, "is now the leader"), (False, "is already the leader")]
)
def test_command_says_who_takes_writes(
    responses: list[SwitchedOver | Exception], capsys: pytest.CaptureFixture[str], changed: bool, words: str
) -> None:
    responses.append(SwitchedOver(leader="node-2", term=7, changed=changed, seconds=0.25))
    assert run("--to", "node-2") == 0
    assert f"node-2 {words} and accepts writes (term 7" in capsys.readouterr().out


def test_command_that_is_refused_ends_with_one_and_a_next_step(
    responses: list[SwitchedOver | Exception], capsys: pytest.CaptureFixture[str]
) -> None:
    responses.append(SwitchOverFailed("unreachable", 409, "node-2 has not been heard from"))
    assert run("--to", "node-2") == 1
    said: Sequence[str] = capsys.readouterr().err.splitlines()
    assert said == ["wolfscale: node-2 has not been heard from", "  next: see `wolfscale status`"]


def test_command_names_the_work_that_it_has_not_waited_for(
    responses: list[SwitchedOver | Exception], capsys: pytest.CaptureFixture[str]
) -> None:
    responses.append(SwitchedOver(leader="b", term=7, changed=True, seconds=9, running=["the backup on b"]))
    assert run() == 0
    assert "did not wait for the backup on b" in capsys.readouterr().out


def test_command_that_waits_says_each_reason_once_and_ends_at_one_that_stays(
    responses: list[SwitchedOver | Exception],
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "RETRY_SECONDS", 0)
    responses += [
        SwitchOverFailed(word, 409, word) for word in ("busy", "busy", "not_caught_up", "unreachable")
    ]
    assert run("--wait") == 1
    said = capsys.readouterr().err.splitlines()
    assert said[:3] == ["waiting: busy", "waiting: not_caught_up", "wolfscale: unreachable"]


@pytest.mark.parametrize(("refusals", "exit_code"), [(["busy"] * 3, 0), (["busy", "busy_sessions"], 1)])
def test_command_that_waits_gives_up_only_for_sessions(
    responses: list[SwitchedOver | Exception],
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    refusals: list[str],
    exit_code: int,
) -> None:
    monkeypatch.setattr(module, "RETRY_SECONDS", 0.001)
    monkeypatch.setattr(module, "SESSIONS_SECONDS", 0)
    responses += [SwitchOverFailed(word, 409, "(session 7)") for word in refusals]
    responses.append(SwitchedOver(leader="b", term=7, changed=True, seconds=9))
    assert run("--wait") == exit_code
    assert ("not changed after a wait of 0 s: (session 7)" in capsys.readouterr().err) == bool(exit_code)
