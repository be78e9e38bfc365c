"""docs/alerts.md lists every state, role, reason, finding and event that a node can show."""

import re

import pytest

from tests.api.finding_rows import ROWS
from tests.api.situations import seen
from tests.docs.alert_entries import TOPICS
from tests.support.paths import ROOT
from tests.support.statuses import node
from wolfscale.api.dashboard_models import Event, Finding, HistorySeries, Severity
from wolfscale.api.findings.texts.alert import Alert
from wolfscale.api.models import DatabaseState, RaftRole
from wolfscale.cluster.status.events import KINDS
from wolfscale.replication.recovery.decision import CloneReason

PAGE = (ROOT / "docs" / "alerts.md").read_text(encoding="utf-8")
NOW = 1_000_000.0


def rows_of(title: str) -> list[list[str]]:
    """The cells of the first table under a title, without its head."""
    after = PAGE.split(f"# {title}\n", 1)[1]
    table = after[after.index("|") :].split("\n\n", 1)[0]
    return cells(table.splitlines()[2:])


def findings() -> dict[str, str]:
    """Return the severity of each finding that has an entry, by the finding's text."""
    unwrapped = PAGE.replace("\n  ", " ")
    return dict(re.findall(r"^\* \*\*`([^`]+)`\*\* \(([a-z, ]+)\)", unwrapped, re.MULTILINE))


def cells(lines: list[str]) -> list[list[str]]:
    """What stands in the columns of a table's lines."""
    return [[cell.strip() for cell in line.strip("|").split("|")] for line in lines if line.startswith("|")]


def words(title: str) -> set[str]:
    """What stands in backticks in the table's first column."""
    return {word for row in rows_of(title) for word in re.findall(r"`([^`]+)`", row[0])}


def test_states_and_roles_are_all_there() -> None:
    assert words("States of MariaDB") == {state.value for state in DatabaseState}
    assert words("Roles") == {role.value for role in RaftRole}
    assert words("Reasons for a copy") == {reason.value for reason in CloneReason}


def test_kinds_of_events_are_all_there() -> None:
    assert words("Events") == {
        *KINDS.values(),
        "refusal",
        "divergence",
        "process",
        "database",
        "disk",
    }


def pattern(text: str) -> re.Pattern[str]:
    """Return what an entry's text matches: anything in place of `…` and of the names of fields."""
    return re.compile(".*".join(map(re.escape, re.split(rf"…|\b(?:{'|'.join(FIELDS)})\b", text))))


def all_found() -> list[Finding]:
    """Return the findings of all situations, and those that need events or a history."""
    events = (
        *(Event(time=NOW, kind="leader", text="leader elected") for _ in range(9)),
        Event(time=NOW, kind="refusal", text="statements refused", fields={"count": "3"}),
        Event(
            time=NOW,
            kind="divergence",
            text="a stored program has set a protected variable, so data may differ: run `wolfscale verify`",
        ),
        Event(
            time=NOW,
            kind="program",
            text="a stored program has a statement that is unsafe in a cluster: change or drop the program",
            fields={"program": "procedure demo.p", "reason": "it sets sql_log_bin"},
        ),
    )
    return [
        *(finding for row in ROWS for finding in seen(row[1])),
        *seen(node(), series=HistorySeries(commit_p50_ms=(900.0,) * 60), events=events),
    ]


ALERTS = [alert for topic in TOPICS.values() for alert in topic]
FIELDS = {field.upper() for alert in ALERTS for field in re.findall(r"\{(\w+)\}", alert.text.what)}
FINDINGS = findings()
SHOWN = {(finding.what, finding.severity) for finding in all_found()}


@pytest.mark.parametrize(("what", "severity"), sorted(SHOWN))
def test_finding_has_an_entry_with_its_severity(what: str, severity: Severity) -> None:
    matching = [text for text in FINDINGS if pattern(text).fullmatch(what)]
    assert matching, "put its text into api/findings/texts/, and run: make reference"
    assert any(severity.value in FINDINGS[text] for text in matching)


@pytest.mark.parametrize("text", FINDINGS)
def test_entry_is_about_a_finding_that_exists(text: str) -> None:
    assert any(pattern(text).fullmatch(what) for what, _ in SHOWN)


def test_every_alert_of_the_page_is_raised_and_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    """This also shows that the checks fill in every field of every text, variants included."""
    raised: set[Alert] = set()
    finding = Alert.finding

    def record(alert: Alert, **fields: object) -> Finding:
        raised.add(alert)
        return finding(alert, **fields)

    monkeypatch.setattr(Alert, "finding", record)
    all_found()
    assert raised == set(ALERTS)
    assert len(FINDINGS) == len({alert.text.what for alert in ALERTS})
