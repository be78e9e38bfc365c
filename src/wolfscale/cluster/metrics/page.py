"""This module generates docs/metrics.md, which lists all metrics."""

from wolfscale.cluster.metrics.table import metrics_table

_INTRODUCTION = """\
# Metrics

For whoever monitors the cluster with Prometheus.

Every node responds to `GET /metrics` on its HTTP address, in Prometheus' text format, or in
OpenMetrics if the scraper accepts it. [Monitoring](monitoring.md#prometheus-and-grafana) shows how
to scrape the nodes, and where the alerting rules and the Grafana dashboard are.

Counters begin at 0 when the node's process starts. Only the leader has current values of
`wolfscale_peer_match_index`, `wolfscale_raft_commit_seconds` and `wolfscale_capture_*`. An idle
leader commits a marker row every 2 to 10 s, to prove that its MariaDB can, so rates are never
quite zero.

This page is written by `make reference`; change `src/wolfscale/cluster/metrics/` instead.

## Terms
| term | meaning |
|---|---|
| group | One transaction or one DDL statement, as MariaDB writes it to its binary log. Its id is a *GTID*. |
| `not_plain` | A group that a crash does not undo as a whole: DDL, account statements, XA and changes of \
MyISAM tables. |
| WAL | The node's log. |
| checkpointed, settled | Applied, and safe in MariaDB's own files through a power cut. |
| capture | The part of the leader that reads its MariaDB's binary log, as a semi-synchronous replica does. |
| binlog server, feed | The part of a node from which its MariaDB replicates the committed groups. |
| last resort | A [forced recovery](troubleshooting.md#all-members-need-a-clone). |
"""


def metrics_page() -> str:
    """Return docs/metrics.md as Markdown."""
    return "\n".join([_INTRODUCTION, "## All metrics", "", metrics_table()])
