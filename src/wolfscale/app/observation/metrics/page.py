"""This module generates docs/metrics.md, which lists all metrics and a starter set of alerts."""

from dataclasses import dataclass

from wolfscale.app.observation.metrics.table import metrics_table


@dataclass(frozen=True, slots=True, kw_only=True)
class Alert:
    """An alert is one alerting rule for Prometheus.

    Attributes:
        name: the name of the rule.
        expression: the condition, in PromQL.
        minutes: how long the condition must hold.
        meaning: the likely cause, and what to check.
    """

    name: str
    expression: str
    minutes: int
    meaning: str


ALERTS = (
    Alert(
        name="WolfScaleNodeDown",
        expression='up{job="wolfscale"} == 0',
        minutes=1,
        meaning="The node's process or machine is down, or the network to it.",
    ),
    Alert(
        name="WolfScaleNoWriter",
        expression="max(wolfscale_mariadb_writable) == 0",
        minutes=1,
        meaning="No member takes writes: see the findings on any node's dashboard.",
    ),
    Alert(
        name="WolfScaleNoMargin",
        expression="max(wolfscale_raft_spare_voters) < 1",
        minutes=5,
        meaning="If one more voter is lost, writes stop: start the missing ones. With two voters this always "
        "holds.",
    ),
    Alert(
        name="WolfScaleNoSuccessor",
        expression=(
            'max(wolfscale_raft_spare_leaders) < 1 and max(wolfscale_raft_members{suffrage="voter"}) > 1'
        ),
        minutes=1,
        meaning="If the leader fails, writes stop: no other voter has a MariaDB that could take over.",
    ),
    Alert(
        name="WolfScaleSlowFailover",
        expression="min(wolfscale_failover_seconds) > 30 < +Inf",
        minutes=5,
        meaning="Even the best follower is far behind, and a failover would wait for it.",
    ),
    Alert(
        name="WolfScaleFlowControl",
        expression="rate(wolfscale_flow_control_seconds_total[5m]) > 0.1",
        minutes=10,
        meaning="The leader slows commits, since no follower keeps up: check their disks and load.",
    ),
    Alert(
        name="WolfScaleElections",
        expression="increase(wolfscale_raft_leader_changes_total[15m]) > 4",
        minutes=0,
        meaning="The leader changes often: check load, disks and the network of the members.",
    ),
    Alert(
        name="WolfScaleReplicaLags",
        expression="wolfscale_mariadb_lag_seconds > 30",
        minutes=5,
        meaning="A replica applies more slowly than the leader commits, or is busy with one long statement.",
    ),
    Alert(
        name="WolfScaleDataDiffers",
        expression="max(wolfscale_verify_differing_tables) > 0",
        minutes=0,
        meaning="The members' data differs: wolfscale verify shows where, and repairs it.",
    ),
    Alert(
        name="WolfScaleDatabaseNotServing",
        expression=(
            "sum by (instance) "
            '(wolfscale_mariadb_state{wolfscale_mariadb_state=~"replica|primary|none"}) == 0'
        ),
        minutes=10,
        meaning="A member's MariaDB has been stopped, recovering or copying data for ten minutes.",
    ),
    Alert(
        name="WolfScaleSlowDisk",
        expression=("histogram_quantile(0.99, rate(wolfscale_wal_fsync_seconds_bucket[5m])) > 0.1"),
        minutes=10,
        meaning="Each commit waits for the disks of a majority.",
    ),
    Alert(
        name="WolfScaleDiskNearlyFull",
        expression="wolfscale_disk_free_bytes / wolfscale_disk_total_bytes < 0.1",
        minutes=10,
        meaning="The log and MariaDB's data need room; a node whose disk is full gives leadership away.",
    ),
    Alert(
        name="WolfScaleCertificateExpires",
        expression="wolfscale_certificate_expiry_timestamp_seconds - time() < 7 * 86400",
        minutes=10,
        meaning="A certificate of your own expires within a week: the node's findings name its file.",
    ),
    Alert(
        name="WolfScaleUnknownOutcomes",
        expression="increase(wolfscale_proxy_outcomes_unknown_total[15m]) > 0",
        minutes=0,
        meaning="Clients got error 1180: nobody knows whether their statement was committed.",
    ),
)

_INTRODUCTION = """\
# Metrics

For whoever monitors the cluster with Prometheus.

Every node answers `GET /metrics` on its HTTP address, in Prometheus' text format, or in OpenMetrics
if the scraper accepts it. Scrape all nodes: each shows what it knows itself. From other machines
they need a `read` token ([http-access.md](http-access.md#tokens)):

    scrape_configs:
      - job_name: wolfscale
        authorization: { credentials_file: /etc/prometheus/wolfscale-token }
        static_configs:
          - targets: ["10.0.0.1:8080", "10.0.0.2:8080", "10.0.0.3:8080"]

Counters begin at 0 when the node's process starts. Only the leader has current values of
`wolfscale_peer_match_index`, `wolfscale_raft_commit_seconds` and `wolfscale_capture_*`. An idle
leader commits a marker row every 2 to 10 s, to prove that its MariaDB can, so rates are never
quite zero.

This page is written by `make reference`; change `src/wolfscale/app/observation/metrics/` instead.
"""


def metrics_page() -> str:
    """Return docs/metrics.md as Markdown."""
    return "\n".join(
        [_INTRODUCTION, "## Alerts worth having", "", _alerts(), "## All metrics", "", metrics_table()]
    )


def alert_rules() -> str:
    """Return the suggested alerts as a Prometheus rule file."""
    lines = ["groups:", "  - name: wolfscale", "    rules:"]
    for alert in ALERTS:
        lines += [f"      - alert: {alert.name}", f"        expr: {alert.expression}"]
        lines += [f"        for: {alert.minutes}m"] if alert.minutes else []
        lines += ["        annotations:", f"          summary: {_quoted(alert.meaning)}"]
    return "\n".join(lines) + "\n"


def _quoted(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def _alerts() -> str:
    indented = "".join(f"    {line}\n" for line in alert_rules().splitlines())
    return f"As a rule file:\n\n{indented}"
