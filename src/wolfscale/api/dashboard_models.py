"""`GET /dashboard/data` returns these models: a node, its cluster and their recent history."""

from enum import StrEnum

from pydantic import Field

from wolfscale.api.models import ClusterStatus, NodeStatus, Shown

Value = float | None
"""A value in a history series is None if nothing is known about that second."""


class Severity(StrEnum):
    """The severity shows how serious a finding is."""

    ERROR = "error"
    """Something does not work now."""
    WARNING = "warning"
    """The cluster works, but not for long, or not after one more failure."""
    INFO = "info"
    """The finding is informational and needs no urgent action."""


class HistorySeries(Shown):
    """Each series has one value per second, the newest last; all lists have the same length.

    Attributes:
        commits_per_second: transactions that the cluster committed, as this node learned of them.
        commit_p50_ms: the median time from a transaction's entry into the log to its commit, as the leader
            reports it; None in a second without commits.
        commit_p99_ms: the 99th percentile of that commit time.
        local_per_second: statements that this node's proxy ran on its own MariaDB.
        leader_per_second: statements that this node's proxy sent to the leader.
        sessions: clients connected to this node.
        lag_groups: committed transactions that this node's MariaDB had not applied.
        lag_seconds: the time since the oldest unapplied transaction was committed.
        log_bytes_per_second: bytes that this node wrote to its log.
    """

    commits_per_second: tuple[Value, ...] = ()
    commit_p50_ms: tuple[Value, ...] = ()
    commit_p99_ms: tuple[Value, ...] = ()
    local_per_second: tuple[Value, ...] = ()
    leader_per_second: tuple[Value, ...] = ()
    sessions: tuple[Value, ...] = ()
    lag_groups: tuple[Value, ...] = ()
    lag_seconds: tuple[Value, ...] = ()
    log_bytes_per_second: tuple[Value, ...] = ()


class History(Shown):
    """The history holds this node's measurements of the last minutes.

    Attributes:
        interval_seconds: the time between two values.
        end_time: the time at which the newest values were taken, in seconds since 1970.
        series: the values of each measurement.
    """

    interval_seconds: int = 1
    end_time: float = 0.0
    series: HistorySeries = HistorySeries()


class Event(Shown):
    """An event records something notable that happened on this node.

    Attributes:
        time: the time of the event, in seconds since 1970.
        kind: a machine-readable category: election, leader, promotion, demotion, recovery, clone, database,
            member, refusal, divergence, program, disk, process.
        text: a description of the event, for people.
        fields: the event's details, with the same names and values as in the log line.
    """

    time: float
    kind: str
    text: str
    fields: dict[str, str] = Field(default_factory=dict)


class Finding(Shown):
    """A finding is an alert about something that is wrong, or soon will be.

    Attributes:
        severity: the seriousness of the problem.
        what: a description of the problem and of the members that it affects.
        next_step: the recommended action, in plain words.
    """

    severity: Severity
    what: str
    next_step: str


class Writes(StrEnum):
    """The writes of a node's clients are taken, wait at a writable leader, or reach no such leader."""

    TAKEN = "takes writes"
    WAITING = "writes wait"
    NONE = "no writes"


class Headline(Shown):
    """The headline sums up a node's status and findings.

    Attributes:
        writes: what happens to the writes of the node's clients.
        severity: the worst severity of that and of all findings; None when all is well.
        text: the headline, for people.
        tolerated_failures: the number of further voters that may fail before writes stop.
    """

    writes: Writes
    severity: Severity | None
    text: str
    tolerated_failures: int


class StatementCounts(Shown):
    """These counters show where the statements of this node's clients ran since the node started.

    Attributes:
        local: statements run on this node's MariaDB.
        local_in_transactions: those of them that were reads before a transaction's first write.
        leader: statements run on the leader's MariaDB.
        refused: statements that the proxy refused.
        misjudged: statements classified as local reads that the replica refused and the leader then ran.
        stale: reads that went to the leader because this node's MariaDB lagged too far behind.
    """

    local: int = 0
    local_in_transactions: int = 0
    leader: int = 0
    refused: int = 0
    misjudged: int = 0
    stale: int = 0


class DashboardData(Shown):
    """This response holds everything that the dashboard shows.

    Attributes:
        node: the name of the responding node.
        time: the node's clock, in seconds since 1970.
        forwarded: true if the request has come through a reverse proxy that says so.
        headline: the summary of the status and the findings.
        member_states: each member's state in the words of `wolfscale status`, by id.
        status: the node's own status.
        cluster: the cluster as the node sees it.
        history: the node's measurements of the last minutes.
        events: the node's recent events, newest first.
        findings: the alerts, worst first; empty when all is well.
        statements: counts of where the statements of the node's clients ran.
    """

    node: str
    time: float
    forwarded: bool
    headline: Headline
    member_states: dict[str, str]
    status: NodeStatus
    cluster: ClusterStatus
    history: History
    events: tuple[Event, ...]
    findings: tuple[Finding, ...]
    statements: StatementCounts
