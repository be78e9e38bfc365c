"""This module generates docs/metrics.md, which lists all metrics."""

from wolfscale.cluster.metrics.table import metrics_table

_INTRODUCTION = """\
# Metrics

For whoever monitors the cluster with Prometheus.

Every node answers `GET /metrics` on its HTTP address, in Prometheus' text format, or in OpenMetrics
if the scraper accepts it. Scrape all nodes: each shows what it knows itself. From other machines
they need [a `read` token](http.md#tokens):

    scrape_configs:
      - job_name: wolfscale
        authorization: { credentials_file: /etc/prometheus/wolfscale-token }
        static_configs:
          - targets: ["10.0.0.1:8080", "10.0.0.2:8080", "10.0.0.3:8080"]

Counters begin at 0 when the node's process starts. Only the leader has current values of
`wolfscale_peer_match_index`, `wolfscale_raft_commit_seconds` and `wolfscale_capture_*`. An idle
leader commits a marker row every 2 to 10 s, to prove that its MariaDB can, so rates are never
quite zero.

This page is written by `make reference`; change `src/wolfscale/cluster/metrics/` instead.

## Alerts worth having
[alerts.yml](../docker/monitoring/alerts.yml) has rules for lost nodes and leaders, lag, differing
data, disks, backups and certificates. They expect one cluster, scraped as the job
`wolfscale`. Copy the file to Prometheus' machine, and name it in prometheus.yml:

    rule_files:
      - /etc/prometheus/alerts.yml

## Grafana
Import [grafana.json](../docker/monitoring/grafana.json) as a dashboard, and choose the data source
and the cluster's job at its top. It shows health, clients, commits, replication and resources.
Its queries were checked with Prometheus; the file has not been tried in Grafana itself.
"""


def metrics_page() -> str:
    """Return docs/metrics.md as Markdown."""
    return "\n".join([_INTRODUCTION, "## All metrics", "", metrics_table()])
