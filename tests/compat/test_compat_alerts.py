"""Debian's Prometheus evaluates the alerting rules when nodes fail, and when they vanish."""

import json
import os
import subprocess

import pytest

from tests.support.paths import ROOT

pytestmark = pytest.mark.compat

RULES = ROOT / "docker/monitoring/alerts.yml"


@pytest.fixture(scope="module")
def promtool(tmp_path_factory):
    """Return promtool's path. Its package is only unpacked, since that of Debian 12 starts a service."""
    if "WOLFSCALE_PROMTOOL" in os.environ:
        return os.environ["WOLFSCALE_PROMTOOL"]
    directory = tmp_path_factory.mktemp("promtool")
    if subprocess.run(["apt-get", "download", "promtool"], cwd=directory, check=False).returncode:
        subprocess.run(["apt-get", "download", "prometheus"], cwd=directory, check=True)
    subprocess.run(["dpkg", "-x", *directory.glob("*.deb"), directory], check=True)
    return directory / "usr/bin/promtool"


@pytest.mark.parametrize(
    ("first", "second", "firing"),
    [
        ("1x9", "1x9", []),
        ("1x9", "1 1 stale", []),
        ("1x9", "1 1 0x7", ['{alertname="WolfScaleNodeDown"}']),
        ("1 1 stale", "1 1 stale", ['{alertname="WolfScaleNoTargets"}']),
    ],
    ids=["all up", "one removed", "one down", "all vanished"],
)
def test_alerts_follow_the_targets(promtool, tmp_path, first, second, firing):
    series = {'job="wolfscale",instance="a"': first, 'job="wolfscale",instance="b"': second, 'job="c"': "1x9"}
    test = {
        "interval": "1m",
        "input_series": [{"series": f"up{{{labels}}}", "values": each} for labels, each in series.items()],
        "promql_expr_test": [
            {
                "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                "eval_time": "5m",
                "exp_samples": [{"labels": labels, "value": 1} for labels in firing],
            }
        ],
    }
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
    subprocess.run([promtool, "test", "rules", tmp_path / "test.yml"], check=True)
