"""No two releases have the same version."""

import re
import tomllib

import pytest

from tests.support.paths import ROOT
from wolfscale import __version__
from wolfscale.mysql import mariadb_versions


def fits(version, changelog):
    """Return whether a version is the newest section's, or later than all while that is unreleased."""
    newest, *older = re.findall(r"(?m)^## ([\w.]+)", changelog)

    def number(text):
        return tuple(map(int, text.split(".")[:3]))

    return newest in (version, "Unreleased") and all(number(each) < number(version) for each in older)


def test_version_is_not_a_released_one_while_the_changelog_has_unreleased_entries():
    assert fits(__version__, (ROOT / "CHANGELOG.md").read_text())


@pytest.mark.parametrize(
    ("version", "newest", "wanted"),
    [("0.2.0", "Unreleased", False), ("0.10.0", "Unreleased", True), ("0.2.0", "0.3.0", False)],
)
def test_check_tells_a_released_version_from_a_new_one(version, newest, wanted):
    assert fits(version, f"## {newest}\n* More.\n## 0.2.0\n## 0.1.0\n") is wanted


def test_package_and_chart_have_the_same_version():
    assert tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"] == __version__
    chart = (ROOT / "docker" / "chart" / "Chart.yaml").read_text()
    assert re.findall(r'(?m)^(?:version|appVersion): "?([^"\n]+)', chart) == [__version__] * 2


def test_readme_and_manual_name_exactly_the_tested_series():
    section = (ROOT / "README.md").read_text().partition("## Is it for you?")[2].partition("\n## ")[0]
    claims = re.findall(r"test suite runs on MariaDB (.*?), as Debian", " ".join(section.split()))
    claims += re.findall(r"\| MariaDB \| (.*?), as Debian", (ROOT / "docs/install.md").read_text())
    assert claims == [mariadb_versions.tested_series()] * 2
