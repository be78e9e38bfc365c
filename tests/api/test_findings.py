"""What is wrong and what to do: one row a situation."""

import pytest

from tests.api.finding_rows import ROWS
from tests.api.situations import (
    ERROR,
    HEALTHY,
    INFO,
    NOW,
    WARNING,
    backed_up,
    down,
    importing,
    outdated,
    seen,
    with_member,
    without_successor,
)
from tests.support.statuses import follower, member, node
from wolfscale.api.dashboard_models import Event, History, HistorySeries, Severity
from wolfscale.api.findings.checks import CHECKS
from wolfscale.api.findings.seen import Seen
from wolfscale.api.health import cluster_summary
from wolfscale.api.models import (
    AppliedStatus,
    DatabaseStatus,
    HostStatus,
    NodeStatus,
)


@pytest.mark.parametrize(
    ("status", "severity", "what", "next_step"), [row[1:] for row in ROWS], ids=[row[0] for row in ROWS]
)
def test_situation_is_found_with_its_next_step(
    status: NodeStatus, severity: Severity, what: str, next_step: str
) -> None:
    found = seen(status)
    matching = [finding for finding in found if what in finding.what]
    assert len(matching) == 1, found
    assert matching[0].severity is severity
    assert next_step in matching[0].next_step


@pytest.mark.parametrize(
    "status", [node(), follower(), backed_up(), importing()], ids=["leader", "follower", "backups", "import"]
)
def test_healthy_cluster_has_no_finding(status: NodeStatus) -> None:
    assert seen(status) == ()


def test_passing_moments_of_a_healthy_cluster_are_no_finding() -> None:
    assert seen(with_member(1, leader="")) == ()  # what it said before it was elected
    assert seen(with_member(2, applied=AppliedStatus(lag_groups=5000))) == ()  # not asked since its start


@pytest.mark.parametrize("suffrages", [(), ("learner", "learner"), ("learner", "witness")])
def test_single_node_or_cluster_being_bootstrapped_has_no_error(suffrages: tuple[str, ...]) -> None:
    others = (member(number, suffrage=suffrage) for number, suffrage in enumerate(suffrages, 2))
    assert {finding.severity for finding in seen(without_successor(*others))} == {INFO}


def test_worst_comes_first() -> None:
    status = node(leader=None, members=(*down(2, 3), member(4)))
    severities = [finding.severity for finding in seen(status)]
    assert set(severities) == {ERROR, WARNING, INFO}
    assert severities == sorted(severities, key=[ERROR, WARNING, INFO].index)


def test_server_that_waits_for_its_upgrade_is_told_of_once() -> None:
    assert len(seen(with_member(3, database=outdated()))) == 1
    assert len(seen(with_member(1, writable=False, database=outdated()))) == 1


def test_removal_is_proposed_only_where_a_majority_is_up() -> None:
    assert any("wolfscale remove node-3" in finding.next_step for finding in seen(node(members=down(3))))
    lost = seen(node(leader=None, members=down(2, 3)))
    assert not any("wolfscale remove" in finding.next_step for finding in lost)


def test_server_that_writes_logs_is_of_no_other_version() -> None:
    servers = ("10.11.19-MariaDB", "10.11.19-MariaDB-log", "10.11.19-MariaDB-log")
    members = tuple(
        one.model_copy(update={"database": DatabaseStatus(state=one.database.state, version=version)})
        for one, version in zip(HEALTHY, servers, strict=True)
    )
    assert not any("versions" in finding.what for finding in seen(node(members=members)))


def test_word_of_an_unresponsive_member_is_not_judged() -> None:
    silent = with_member(
        3,
        alive=False,
        silent_seconds=None,
        host=HostStatus(fsync=False),
        applied=AppliedStatus(lag_groups=9999),
    )
    assert [finding.what for finding in seen(silent)] == [
        "node-3 (127.0.0.1:7402) has not been heard from",
        "the cluster has a majority, but would stop taking writes if another voter failed: "
        "2 of 3 voters are up",
    ]


def test_member_that_is_not_heard_from_is_named_with_the_reason() -> None:
    silent = with_member(3, alive=False, silent_seconds=None, unreachable="the node there has another secret")
    expected = "node-3 (127.0.0.1:7402) has not been heard from: the node there has another secret"
    assert expected in [finding.what for finding in seen(silent)]


def test_own_clock_is_not_compared_with_itself() -> None:
    assert seen(with_member(1, host=HostStatus(clock_offset_seconds=99.0))) == ()


@pytest.mark.parametrize(
    ("lags", "expected"),
    [
        ([float(n) for n in range(2000, 2030)], "2000 transactions behind, and falling further behind"),
        ([float(n) for n in range(2030, 2000, -1)], "2000 transactions behind, and catching up"),
        ([None] * 25 + [2000.0] * 5, "2000 transactions behind"),
    ],
)
def test_lag_of_the_node_itself_has_a_trend(lags: list[float | None], expected: str) -> None:
    members = (
        member(1, writable=True),
        member(2).model_copy(update={"applied": AppliedStatus(sequence=50, lag_groups=2000)}),
        member(3),
    )
    status = follower(2).model_copy(update={"members": members})
    (finding,) = seen(status, series=HistorySeries(lag_groups=tuple(lags)))
    assert finding.what.endswith(expected)


def test_unstable_leadership_is_told_from_recent_events() -> None:
    def elected(age: float) -> Event:
        return Event(time=NOW - age, kind="leader", text="leader elected")

    recent = tuple(elected(age) for age in (1.0, 2.0, 3.0))
    assert seen(node(), events=(*recent, elected(5000.0))) == ()
    (finding,) = seen(node(), events=(*recent, elected(500.0)))
    assert finding.what == "leadership changed 4 times within 10 minutes"


def test_slow_commits_are_told_when_most_of_the_last_minute_was_slow() -> None:
    slow, quick, none = (300.0,), (3.0,), (None,)
    assert seen(node(), series=HistorySeries(commit_p50_ms=slow * 5 + none * 55)) == ()
    assert seen(node(), series=HistorySeries(commit_p50_ms=slow * 20 + quick * 40)) == ()
    (finding,) = seen(node(), series=HistorySeries(commit_p50_ms=quick * 100 + slow * 40 + none * 20))
    assert finding.what == "commits are slow, and take about 300 ms"


def test_refused_statements_are_counted() -> None:
    events = tuple(
        Event(time=NOW - age, kind="refusal", text="statements refused", fields={"count": "2"})
        for age in (1.0, 2.0, 5000.0)
    )
    (finding,) = seen(node(), events=events)
    assert (finding.severity, finding.what) == (
        INFO,
        "this node has refused 4 statements in the last 10 minutes",
    )


def test_stored_program_that_set_what_no_session_may_is_an_error() -> None:
    event = Event(
        time=NOW - 5000.0,
        kind="divergence",
        text="a stored program has set a protected variable, so data may differ: run `wolfscale verify`",
    )
    (finding,) = seen(node(), events=(event,))
    assert finding.severity is Severity.ERROR
    assert finding.what.startswith("a stored program has set a protected variable such as sql_log_bin")


def test_stored_program_that_would_run_what_is_refused_is_told_until_it_is_gone() -> None:
    def event(age: float, name: str, **more: str) -> Event:
        return Event(time=NOW - age, kind="program", text="told", fields={"program": name, **more})

    events = (event(3.0, "a.q"), event(5.0, "a.p", reason="SET x: why"), event(9.0, "a.q", reason="why"))
    (finding,) = seen(node(), events=events)
    assert finding.severity is Severity.WARNING
    assert finding.what == "the stored program a.p has a statement that is unsafe in a cluster: SET x: why"


def test_every_check_is_tried_here() -> None:
    """A check that no situation of this module brings out would be untested."""
    tried = {check for check in CHECKS if any(_finds(check, row[1]) for row in ROWS)}
    left = {check.__name__ for check in CHECKS if check not in tried}
    assert left == {
        "unstable_leadership",
        "slow_commits",
        "refused_statements",
        "diverged_by_program",
        "forbidden_in_programs",
    }


def _finds(check: object, status: NodeStatus) -> bool:
    view = Seen(status=status, cluster=cluster_summary(status), history=History(end_time=NOW), events=())
    assert callable(check)
    return bool(list(check(view)))
