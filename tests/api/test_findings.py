"""What is wrong and what to do: one row a situation."""

import pytest

from tests.support.statuses import altering, follower, member, node
from wolfscale.api.dashboard_models import Event, Finding, History, HistorySeries, Severity
from wolfscale.api.findings.checks import CHECKS, findings
from wolfscale.api.findings.seen import Seen
from wolfscale.api.health import cluster_summary
from wolfscale.api.models import (
    AppliedStatus,
    BackupStatus,
    CloneStatus,
    DatabaseState,
    DatabaseStatus,
    DifferingStatus,
    FailoverStatus,
    HostStatus,
    ImportStatus,
    LoadStatus,
    LockStatus,
    LogStatus,
    MemberStatus,
    NodeStatus,
    OptionStatus,
    RaftRole,
    VerificationStatus,
)
from wolfscale.node.peers.links import LOSES_PACKETS

NOW = 1_000_000.0
DAY = 86400.0
GIB = 1 << 30
NOTHING_KNOWN = HistorySeries()
HEALTHY = (member(1, writable=True), member(2), member(3))


def seen(
    status: NodeStatus, *, series: HistorySeries = NOTHING_KNOWN, events: tuple[Event, ...] = ()
) -> tuple[Finding, ...]:
    return findings(status, History(end_time=NOW, series=series), events)


def with_member(number: int, **changes: object) -> NodeStatus:
    """A healthy cluster but for one member."""
    return node(
        members=tuple(one.model_copy(update=changes) if one.number == number else one for one in HEALTHY)
    )


def without_successor(*others: MemberStatus) -> NodeStatus:
    status = node(members=(HEALTHY[0], *others))
    return status.model_copy(update={"failover": FailoverStatus(spare_leaders=0)})


def down(*numbers: int) -> tuple[MemberStatus, ...]:
    return tuple(
        one.model_copy(update={"alive": False, "silent_seconds": 150.0}) if one.number in numbers else one
        for one in HEALTHY
    )


def database(state: DatabaseState, reason: str = "", clone: CloneStatus | None = None) -> DatabaseStatus:
    return DatabaseStatus(state=state, reason=reason, clone=clone)


def outdated() -> DatabaseStatus:
    return DatabaseStatus(
        state=DatabaseState.RECOVERING,
        reason="too old",
        version="10.11.19-MariaDB-log",
        needs_version="11.8.9-MariaDB-log",
    )


def backed_up(**changes: object) -> NodeStatus:
    """A healthy cluster whose automatic backups are current but for these changes."""
    times = {"restorable_to": NOW - 900, "log_stale_at": NOW + 1, "backup_at": NOW - 3 * DAY}
    backup = BackupStatus(targets={"node-1": "/b"}, keeper="node-2", backup_stale_at=NOW + 1, **times)
    return node().model_copy(update={"backup": backup.model_copy(update=changes)})


def importing(**changes: object) -> NodeStatus:
    """A healthy cluster with an import that gets on but for these changes."""
    status = ImportStatus(source="old:3306", databases=("shop",), phase="copying", copy_silent_seconds=59.0)
    return node().model_copy(update={"importing": status.model_copy(update=changes)})


LED = HEALTHY[0].id
ERROR, WARNING, INFO = Severity.ERROR, Severity.WARNING, Severity.INFO

ROWS: list[tuple[str, NodeStatus, Severity, str, str]] = [
    ("first backup", backed_up(restorable_to=None), INFO, "no backup is known yet", "wait"),
    ("no backup", backed_up(restorable_to=None, problem="x"), ERROR, "no backup is known:", "store"),
    ("stale log", backed_up(log_stale_at=NOW - 1), ERROR, "lacks the last 15 minutes", "store"),
    ("stale backup", backed_up(backup_stale_at=NOW - 1), WARNING, "is 3 days old", "sound data"),
    ("failing upload", backed_up(problem="full"), WARNING, "fail on node-2: full", "tried again"),
    ("stopped import", importing(problem="x", stopped=True), ERROR, "has stopped: x", "import resume"),
    ("differing import", importing(differing=("shop.t",)), ERROR, "source: shop.t", "import compare"),
    ("lost source", importing(problem="x"), WARNING, "cannot follow old:3306: x", "keeps trying"),
    ("silent copy", importing(copy_silent_seconds=61.0), WARNING, "reported for 61 s", "import cancel"),
    ("gap", backed_up(gaps=1), INFO, "has a gap", "backup list"),
    ("two targets", backed_up(targets={"a": "/b", "b": ""}), WARNING, "a /b, b none", "[backup]"),
    (
        "data differs",
        node().model_copy(
            update={
                "verification": VerificationStatus(
                    differing=(DifferingStatus(name="a.b", members=("node-2",)),)
                )
            }
        ),
        ERROR,
        "a.b differs on node-2",
        "--repair",
    ),
    (
        "a table is corrupt",
        with_member(
            2,
            database=DatabaseStatus(
                state=DatabaseState.REPLICA, concerns=[{"name": "a.b", "cause": "corruption"}]
            ),
        ),
        ERROR,
        "node-2 has corrupt files of a.b",
        "disk",
    ),
    (
        "a change does not fit",
        with_member(
            2,
            database=DatabaseStatus(
                state=DatabaseState.REPLICA, concerns=[{"name": "a.b", "cause": "conflict"}]
            ),
        ),
        ERROR,
        "a change of a.b did not fit the data on node-2",
        "compares",
    ),
    (
        "an error repeats",
        with_member(2, database=DatabaseStatus(state=DatabaseState.REPLICA, reason="full", apply_retries=3)),
        ERROR,
        "MariaDB on node-2 keeps failing to apply a transaction: full",
        "disk space",
    ),
    (
        "quorum lost",
        node(leader=None, members=down(2, 3)),
        ERROR,
        "no leader: 1 of 3 voters are up, 2 are needed",
        "start node-2 and node-3",
    ),
    (
        "cut off from the leader alone",
        follower().model_copy(
            update={"leader": None, "members": (*down(1)[:2], member(3).model_copy(update={"leader": LED}))}
        ),
        ERROR,
        "node-2 does not hear from node-1, which leads node-3: clients of node-2 cannot write, others can",
        "the network between node-2 and node-1",
    ),
    (
        "another member is cut off from the leader",
        with_member(2, leader="", applied=AppliedStatus(sequence=1, lag_groups=5000)),
        WARNING,
        "node-2 does not hear from node-1, which leads",
        "the network between node-2 and node-1",
    ),
    (
        "two other members are cut apart",
        node(
            members=(
                HEALTHY[0],
                HEALTHY[1].model_copy(update={"cannot_reach": (HEALTHY[2].id,)}),
                HEALTHY[2].model_copy(update={"cannot_reach": (HEALTHY[1].id,)}),
            )
        ),
        WARNING,
        "node-2 and node-3 are up, but cannot reach each other",
        "between 127.0.0.1:7401 and 127.0.0.1:7402",
    ),
    (
        "one other member cannot dial another",
        with_member(3, cannot_reach=(HEALTHY[1].id,)),
        WARNING,
        "node-3 is up, but its connections to node-2 fail",
        "node-3 connect to 127.0.0.1:7401",
    ),
    ("election", node(leader=None), ERROR, "no leader is known", "an election takes a second or two"),
    (
        "joining",
        node(role=RaftRole.JOINING, leader=None, members=()),
        WARNING,
        "node-1 is not a member",
        "[cluster] peers and the secret",
    ),
    (
        "joining in vain",
        node(role=RaftRole.JOINING, leader=None, members=()).model_copy(update={"joining": "db2 is away"}),
        WARNING,
        "node-1 is not a member of a cluster yet: db2 is away",
        "[cluster] peers",
    ),
    (
        "promoting",
        node(
            members=(
                HEALTHY[0].model_copy(
                    update={"writable": False, "database": database(DatabaseState.PROMOTING)}
                ),
                *HEALTHY[1:],
            )
        ),
        WARNING,
        "node-1 leads, and its MariaDB is promoting",
        "wait",
    ),
    (
        "leader cannot write",
        with_member(1, writable=False, database=database(DatabaseState.STOPPED, "it crashed")),
        ERROR,
        "node-1 leads, but its MariaDB is stopped",
        "hands leadership",
    ),
    (
        "witness leads",
        with_member(1, writable=False, suffrage="witness", database=database(DatabaseState.NONE)),
        WARNING,
        "node-1 leads and is a witness",
        "start one that is down",
    ),
    (
        "leader silent",
        node(members=down(1)),
        ERROR,
        "node-1 leads, but is not heard from",
        "election",
    ),
    (
        "member down",
        node(members=down(3)),
        WARNING,
        "node-3 (127.0.0.1:7402) has not been heard from for 2 minutes",
        "start WolfScale on node-3",
    ),
    (
        "member's port closed",
        with_member(3, unreachable="connection refused"),
        WARNING,
        "node-1 cannot reach node-3 (127.0.0.1:7402): connection refused; it does not get the log",
        "connect to its peer port",
    ),
    (
        "large packets lost",
        with_member(3, unreachable=LOSES_PACKETS),
        WARNING,
        "node-1 cannot reach node-3 (127.0.0.1:7402): it answers, but large packets to it are lost",
        "mend the network",
    ),
    (
        "no margin",
        node(members=down(3)),
        WARNING,
        "one more voter lost and nothing can be written: 2 of 3",
        "start node-3",
    ),
    (
        "failed",
        with_member(2, database=database(DatabaseState.FAILED, "no room")),
        ERROR,
        "MariaDB on node-2 failed: no room",
        "error log on node-2",
    ),
    (
        "crash loop",
        with_member(2, database=database(DatabaseState.STOPPED, "exit code 1")),
        ERROR,
        "MariaDB on node-2 is stopped: exit code 1",
        "server/mysql.err",
    ),
    (
        "clone needed",
        with_member(2, database=database(DatabaseState.CLONE_NEEDED, "diverged: x")),
        WARNING,
        "node-2 needs a copy of another member's data: diverged: x",
        "by itself",
    ),
    (
        "cloning",
        with_member(
            2,
            database=database(
                DatabaseState.CLONING,
                clone=CloneStatus(donor="node-1", phase="receiving", received_bytes=5 << 20),
            ),
        ),
        INFO,
        "from node-1 (receiving, 5 MiB received)",
        "wait",
    ),
    (
        "cloning with an estimate",
        with_member(
            2,
            database=database(
                DatabaseState.CLONING,
                clone=CloneStatus(
                    donor="node-1",
                    phase="receiving",
                    received_bytes=5 << 20,
                    total_bytes=GIB,
                    seconds_left=180,
                ),
            ),
        ),
        INFO,
        "(receiving, 5 of 1024 MiB received, 3 minutes left)",
        "wait",
    ),
    (
        "recovering",
        with_member(2, database=database(DatabaseState.RECOVERING, "the log is behind")),
        INFO,
        "MariaDB on node-2 is recovering: the log is behind",
        "majority",
    ),
    (
        "replica that cannot go on",
        with_member(2, database=database(DatabaseState.REPLICA, "error 1114: full")),
        WARNING,
        "MariaDB on node-2 waits: error 1114: full",
        "by itself",
    ),
    ("learner", with_member(3, suffrage="learner"), INFO, "node-3 has no vote yet", "level"),
    (
        "backup on the leader",
        with_member(
            1,
            database=DatabaseStatus(
                state=DatabaseState.PRIMARY,
                lock=LockStatus(connection_id=7, user="backup", host="localhost", seconds=90.0),
            ),
        ),
        WARNING,
        "writes wait for a lock of connection 7 (backup@localhost) on the MariaDB of node-1, for 90 s",
        "KILL",
    ),
    (
        "backup on a follower",
        with_member(2, database=DatabaseStatus(state=DatabaseState.REPLICA, lock=LockStatus())),
        WARNING,
        "what node-2 applies waits for a lock of a session on the MariaDB of node-2",
        "a backup",
    ),
    (
        "lag",
        with_member(3, applied=AppliedStatus(sequence=50, lag_groups=5000)),
        WARNING,
        "MariaDB on node-3 is 5000 transactions behind",
        "primary key",
    ),
    (
        "lag of one long statement",
        with_member(3, applied=AppliedStatus(sequence=50, lag_groups=1, lag_seconds=45.0)),
        WARNING,
        "MariaDB on node-3 is 45 s and 1 transaction behind",
        "long-running statements",
    ),
    (
        "lag of a schema change",
        altering(with_member(3, applied=AppliedStatus(sequence=50, lag_groups=9, lag_seconds=45.0))),
        WARNING,
        "MariaDB on node-3 is 45 s and 9 transactions behind while it changes the schema of shop.orders",
        "catches up",
    ),
    (
        "no successor",
        without_successor(*HEALTHY[1:]),
        ERROR,
        "no other member could take over from node-1",
        "do not stop node-1",
    ),
    (
        "witnesses only",
        without_successor(member(2, suffrage="witness"), member(3, suffrage="witness")),
        ERROR,
        "no other member could take over from node-1",
        "start another voter that has a MariaDB",
    ),
    (
        "slow failover",
        node().model_copy(update={"failover": FailoverStatus(spare_leaders=2, successor="b", seconds=71.0)}),
        WARNING,
        "a failover would take about 71 s now: b is the least behind",
        "long statement",
    ),
    (
        "flow control",
        node().model_copy(update={"flow_control_share": 0.8}),
        WARNING,
        "flow control slows commits, since every follower is behind: they are held 80% of the time",
        "flow_control_lag_ms",
    ),
    (
        "log full",
        node().model_copy(update={"log": LogStatus(problem="no room on /x")}),
        ERROR,
        "node-1 cannot write its log: no room on /x",
        "make room",
    ),
    (
        "log of another member full",
        with_member(2, host=HostStatus(log_problem="no room on /x")),
        ERROR,
        "node-2 cannot write its log: no room on /x",
        "make room",
    ),
    (
        "disk low",
        with_member(2, host=HostStatus(disk_total_bytes=100 * GIB, disk_free_bytes=5 * GIB)),
        WARNING,
        "the disk of node-2 is nearly full: 5120 MiB of 102400 MiB",
        "retention_hours",
    ),
    (
        "saturated process",
        with_member(2, host=HostStatus(process_load=LoadStatus(busy=0.97))),
        WARNING,
        "the process of node-2 is saturated: busy for 97 % of the time",
        "more rows in each transaction",
    ),
    (
        "saturated workers",
        with_member(2, host=HostStatus(worker_loads=(LoadStatus(busy=0.9), LoadStatus(busy=0.8)))),
        WARNING,
        "node-2 has saturated proxy workers, 1 of 2: busy for 90 % of the time",
        "raise workers",
    ),
    (
        "one worker of many saturated",
        with_member(2, host=HostStatus(worker_loads=(LoadStatus(busy=1.0), LoadStatus(), LoadStatus()))),
        WARNING,
        "node-2 has saturated proxy workers, 1 of 3",
        "use more connections",
    ),
    (
        "worker without a core",
        with_member(2, host=HostStatus(worker_loads=(LoadStatus(busy=1.0, waiting=0.5),))),
        WARNING,
        "1 of 1: busy for 100 % of the time, and waiting for a core for 50 %",
        "raise its CPU limit",
    ),
    (
        "no room for a clone",
        with_member(2, host=HostStatus(clone_missing_bytes=GIB - 1)),
        WARNING,
        "the disk of node-2 has no room for a clone: it lacks 1024 MiB",
        "make room",
    ),
    (
        "disk full",
        with_member(2, host=HostStatus(disk_total_bytes=100 * GIB, disk_free_bytes=GIB)),
        ERROR,
        "the disk of node-2 is nearly full",
        "make room",
    ),
    (
        "not synced",
        with_member(2, host=HostStatus(fsync=False)),
        WARNING,
        "node-2: the log is not synced",
        "fsync = true",
    ),
    (
        "expired",
        with_member(2, host=HostStatus(certificate_ends=NOW - 5)),
        ERROR,
        "a certificate of node-2 has expired",
        "tls_cert",
    ),
    (
        "expiring",
        with_member(2, host=HostStatus(certificate_ends=NOW + 5 * DAY, certificate_file="/etc/db2.pem")),
        WARNING,
        "a certificate of node-2 expires in 5 days: /etc/db2.pem, 1970-",
        "tls_cert",
    ),
    (
        "untried version",
        with_member(2, database=DatabaseStatus(state=DatabaseState.REPLICA, version="99.1.2-MariaDB")),
        INFO,
        "the newest that WolfScale was tried with: node-2 99.1.2-MariaDB",
        "docs/upgrades.md",
    ),
    (
        "server versions",
        node(
            members=tuple(
                one.model_copy(
                    update={
                        "database": DatabaseStatus(
                            state=one.database.state, version=f"10.11.{one.number // 2}"
                        )
                    }
                )
                for one in HEALTHY
            )
        ),
        WARNING,
        "MariaDB: node-1 10.11.0, node-2 10.11.1, node-3 10.11.1",
        "leader last",
    ),
    (
        "outdated follower",
        with_member(3, database=outdated()),
        WARNING,
        "node-3 runs MariaDB 10.11 and cannot follow node-1's 11.8",
        "upgrade the packages of node-3",
    ),
    (
        "outdated leader",
        with_member(1, writable=False, database=outdated()),
        ERROR,
        "node-1 leads with MariaDB 10.11 and cannot apply what 11.8 wrote",
        "start a member with MariaDB 11.8",
    ),
    (
        "an option",
        node(
            members=tuple(
                one.model_copy(
                    update={
                        "database": DatabaseStatus(
                            state=one.database.state,
                            option_effects=(
                                OptionStatus(option="x", effect="it fails", remedy="unset it", harmful=True),
                            )
                            if one.number > 1
                            else (),
                        )
                    }
                )
                for one in node().members
            )
        ),
        WARNING,
        "the option x is set on node-2 and node-3: it fails",
        "unset it",
    ),
    (
        "password rules",
        node(
            members=tuple(
                one.model_copy(
                    update={
                        "database": DatabaseStatus(
                            state=one.database.state,
                            password_rules={1: {}, 3: {"digits": "1"}}.get(one.number),
                        )
                    }
                )
                for one in node().members
            )
        ),
        WARNING,
        "such as digits: node-1 not loaded, node-3 1",
        "the same plugins",
    ),
    (
        "time zones",
        node(
            members=tuple(
                one.model_copy(
                    update={
                        "database": DatabaseStatus(
                            state=one.database.state, time_zone=f"UTC+0{one.number // 2}:00"
                        )
                    }
                )
                for one in HEALTHY
            )
        ),
        WARNING,
        "time zones: node-1 UTC+00:00, node-2 UTC+01:00, node-3 UTC+01:00",
        "one time zone",
    ),
    (
        "versions",
        node(
            members=tuple(
                one.model_copy(update={"host": HostStatus(version=f"0.{one.number // 3}")}) for one in HEALTHY
            )
        ),
        WARNING,
        "WolfScale: node-1 0.0, node-2 0.0, node-3 0.1",
        "leader last",
    ),
    (
        "clock ahead",
        with_member(2, host=HostStatus(clock_offset_seconds=7200.0)),
        WARNING,
        "the clock of node-2 is 2 hours ahead of that of node-1",
        "chrony",
    ),
    (
        "clock behind",
        with_member(2, host=HostStatus(clock_offset_seconds=-3.0)),
        WARNING,
        "the clock of node-2 is 3.0 s behind that of node-1",
        "chrony",
    ),
    ("alone", node(members=HEALTHY[:1]), INFO, "one voter holds everything", "start two more nodes"),
    (
        "two",
        node(members=HEALTHY[:2]),
        INFO,
        "2 voters survive the loss of none, the same as 1 would",
        "witness",
    ),
    (
        "four",
        node(members=(*HEALTHY, member(4))),
        INFO,
        "4 voters survive the loss of 1, the same as 3 would",
        "witness",
    ),
]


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
def test_single_node_or_cluster_being_founded_has_no_error(suffrages: tuple[str, ...]) -> None:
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


def test_word_of_a_silent_member_is_not_judged() -> None:
    silent = with_member(
        3,
        alive=False,
        silent_seconds=None,
        host=HostStatus(fsync=False),
        applied=AppliedStatus(lag_groups=9999),
    )
    assert [finding.what for finding in seen(silent)] == [
        "node-3 (127.0.0.1:7402) has not been heard from",
        "one more voter lost and nothing can be written: 2 of 3 are up",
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
    assert finding.what == "commits take 300 ms or so"


def test_refused_statements_are_counted() -> None:
    events = tuple(
        Event(time=NOW - age, kind="refusal", text="statements refused", fields={"count": "2"})
        for age in (1.0, 2.0, 5000.0)
    )
    (finding,) = seen(node(), events=events)
    assert (finding.severity, finding.what) == (INFO, "4 statements were refused within 10 minutes")


def test_stored_program_that_set_what_no_session_may_is_an_error() -> None:
    event = Event(time=NOW - 5000.0, kind="divergence", text="a stored program has set what no session may")
    (finding,) = seen(node(), events=(event,))
    assert finding.severity is Severity.ERROR
    assert finding.what == "a stored program has set sql_log_bin or the like: the servers' data may differ"


def test_stored_program_that_would_run_what_is_refused_is_told_until_it_is_gone() -> None:
    def event(age: float, name: str, **more: str) -> Event:
        return Event(time=NOW - age, kind="program", text="told", fields={"program": name, **more})

    events = (event(3.0, "a.q"), event(5.0, "a.p", reason="SET x: why"), event(9.0, "a.q", reason="why"))
    (finding,) = seen(node(), events=events)
    assert finding.severity is Severity.WARNING
    assert finding.what == "the stored program a.p would run what no session may: SET x: why"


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
