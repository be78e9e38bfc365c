"""The state of an import becomes the leader's notice, a status, and lines of text."""

from typing import Any

import pytest

from wolfscale.api.findings.imports import import_lines
from wolfscale.importing.node.status import announced_import, for_notice, import_status
from wolfscale.importing.records import Applied, Comparison, Copying, Decision, Phase, Plan, State, Trouble
from wolfscale.importing.source import Position
from wolfscale.replication.members.notice import HostNotice, MemberNotice, encode_notice

NOW = 1_000_000.0
AT = Position.at("log.000001", 4)
CURRENT = Applied(position=AT, current_at=NOW - 1.5)
UP_TO_DATE = "  less than 2 s behind the source"


def state(phase: Phase = Phase.FOLLOWING, **records: Any) -> State:
    plan = Plan(id="1", phase=phase, address="old:3306", databases=("shop", "blog"), sealed=b"secret")
    return State(plan=plan, **records)


@pytest.mark.parametrize(
    ("shown", "lines"),
    [
        (state(Phase.COPYING), []),
        (
            state(Phase.COPYING, copying=Copying(at=NOW, share=0.409, seconds_left=600)),
            ["  40% copied, 10 minutes left"],
        ),
        (state(copying=Copying(at=0), applied=CURRENT), [UP_TO_DATE]),
        (
            state(applied=Applied(position=AT, current_at=NOW - 30), trouble=Trouble(reason="gone\x1b")),
            ["  30 s behind the source", "  trying again: gone?"],
        ),
        (state(trouble=Trouble(reason="refused", has_stopped=True)), ["  stopped: refused"]),
        (state(comparison=Comparison(share=0.5)), ["  50% compared with the source"]),
        (state(comparison=Comparison(ended_at=NOW - 20)), ["  found equal to the source 20 s ago"]),
        (state(comparison=Comparison(ended_at=NOW, differing=("shop.t",))), ["  differs: shop.t"]),
        (state(Phase.OPENING, applied=CURRENT), []),
    ],
)
def test_every_node_shows_the_lines_of_the_state(shown: State, lines: list[str]) -> None:
    status = import_status(shown, NOW)
    assert import_lines(status) == [
        f"import of shop and blog from old:3306: {shown.plan.phase.value}",
        *lines,
    ]
    host = HostNotice(clock=NOW)
    notice = MemberNotice(closed=shown.plan.databases, import_state=for_notice(shown), host=host)
    assert announced_import(notice) == status


def test_notice_holds_no_secret_and_stays_short() -> None:
    long = "x" * 100_000
    data = for_notice(
        state(
            trouble=Trouble(reason=long, statement="secret"),
            decision=Decision(position=AT, instead="secret"),
            comparison=Comparison(rest="secret", differing=(long,) * 100),
        )
    )
    assert b"secret" not in data
    assert b'"sealed":""' in data
    assert len(encode_notice(MemberNotice(import_state=data))) < 8000


def test_notice_without_an_import_shows_none() -> None:
    assert announced_import(MemberNotice()) is None
