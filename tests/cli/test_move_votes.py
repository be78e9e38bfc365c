"""`move-votes` asks a person before it lowers fault tolerance, and warns a script."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest
import trio
import typer
from typer.testing import CliRunner

from tests.support.reports import FIVE, report
from wolfscale.cli import move_votes
from wolfscale.cluster.sites.move_votes import Move
from wolfscale.raft.types import Suffrage

SUFFRAGES = {"v": Suffrage.VOTER, "w": Suffrage.WITNESS, "l": Suffrage.LEARNER}


def move(suffrages: str, names: str) -> Move:
    members = (
        replace(one, suffrage=SUFFRAGES[key]) for one, key in zip(FIVE.members, suffrages, strict=True)
    )
    gaining = tuple(report(name, {1: 1}, 1, 1) for name in names)
    return Move(membership=replace(FIVE, members=tuple(members)), gaining=gaining, losing=())


@pytest.mark.parametrize(
    ("suffrages", "names", "fall"),
    [
        ("vvvll", "cde", ""),
        ("vvvvl", "abc", ""),
        ("vvwll", "de", ""),
        ("vvvll", "de", "1 to 0"),
        ("vvvvv", "abc", "2 to 1"),
        ("vvwwl", "e", "1 to 0"),
    ],
)
def test_move_warns_only_if_fewer_voters_may_fail(suffrages: str, names: str, fall: str) -> None:
    assert move(suffrages, names).warning.rpartition("from ")[2] == fall


@pytest.mark.parametrize(
    ("has_terminal", "options", "answer", "moves"),
    [(True, [], "y\n", True), (True, [], "\n", False), (True, ["--yes"], "", True), (False, [], "", True)],
)
def test_command_that_lowers_fault_tolerance_asks_only_on_a_terminal(
    monkeypatch: pytest.MonkeyPatch, has_terminal: bool, options: list[str], answer: str, moves: bool
) -> None:
    rpc = AsyncMock()
    monkeypatch.setattr(move_votes, "read_with_secret", lambda _: None)
    monkeypatch.setattr(move_votes, "on_members", lambda _, work: trio.run(work, rpc, "a:1"))
    monkeypatch.setattr(move_votes, "plan_move", AsyncMock(return_value=move("vvvll", "d")))
    if has_terminal:
        monkeypatch.setattr(move_votes, "_has_terminal", lambda: True)
    app = typer.Typer()
    app.command()(move_votes.command)
    result = CliRunner().invoke(app, ["d", *options], input=answer)
    assert "warning: " in result.output
    assert ("anyway?" in result.output) == bool(answer)
    assert (result.exit_code == 0, rpc.call.called) == (moves, moves)
