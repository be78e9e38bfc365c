"""The alerting rules and the Grafana dashboard name only metrics and labels that exist."""

import json
import re

import pytest
import yaml

from tests.support.paths import ROOT
from wolfscale.cluster.metrics.metric import Kind
from wolfscale.cluster.metrics.table import METRICS

DIRECTORY = ROOT / "docker" / "monitoring"
FROM_PROMETHEUS = {"job", "instance"}
KEYWORDS = {"and", "or", "unless", "sum", "min", "max", "Inf"}


def _labels_by_series() -> dict[str, set[str]]:
    series: dict[str, set[str]] = {"up": set()}
    for metric in METRICS:
        if metric.kind is Kind.HISTOGRAM:
            series |= {
                f"{metric.name}_bucket": {"le"},
                f"{metric.name}_sum": set(),
                f"{metric.name}_count": set(),
            }
        else:
            series[metric.shown_name] = {metric.name} if metric.kind is Kind.STATES else set(metric.labels)
    return series


def _unknown_names(query: str, legend: str = "") -> set[str]:
    """Return the names in a query and its legend that are neither a metric nor a label of its metrics."""
    series = _labels_by_series()
    bare = re.sub(r'"[^"]*"|\[[^]]*\]', "", query)
    names = set(re.findall(r"\b[A-Za-z_]\w*\b(?! ?\()", bare) + re.findall(r"{{ *(\w+)", legend))
    metrics = names & series.keys()
    return names.difference(metrics, KEYWORDS, FROM_PROMETHEUS, *(series[name] for name in metrics))


def test_alerts_name_what_exists() -> None:
    [group] = yaml.safe_load((DIRECTORY / "alerts.yml").read_bytes())["groups"]
    assert group["rules"]
    for rule in group["rules"]:
        assert not _unknown_names(rule["expr"]), rule["alert"]


def test_dashboard_names_what_exists() -> None:
    dashboard = json.loads((DIRECTORY / "grafana.json").read_bytes())
    assert dashboard["panels"]
    for panel in dashboard["panels"]:
        for target in panel["targets"]:
            assert not _unknown_names(target["expr"], target["legendFormat"]), panel["title"]
    for variable in dashboard["templating"]["list"]:
        assert variable["type"] != "query" or not _unknown_names(variable["query"])


@pytest.mark.parametrize(
    ("query", "legend"),
    [
        ("rate(peer[5m])", ""),
        ('wolfscale_raft_term{peer="a"}', ""),
        ("sum by (peer) (wolfscale_raft_term)", ""),
        ("wolfscale_raft_term", "{{peer}}"),
    ],
)
def test_check_finds_a_wrong_name(query: str, legend: str) -> None:
    assert _unknown_names(query, legend) == {"peer"}
