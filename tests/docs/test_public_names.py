"""Every name that docs/python.md calls public can be imported."""

import importlib
import inspect
import re

import pytest

from tests.support.paths import ROOT
from wolfscale.app.admin import admin_connection_info
from wolfscale.demo import ClusterPlan, DemoCluster, running_cluster

ROWS = re.findall(r"^\| `([\w.]+)` \| (.*) \|$", (ROOT / "docs" / "python.md").read_text(), re.MULTILINE)


def test_page_lists_each_name_where_it_is_defined():
    """A package may gather the names of its own modules."""
    homes = [
        (module, getattr(importlib.import_module(module), name).__module__)
        for module, names in ROWS
        if "__all__" not in names
        for name in re.findall(r"`(\w+)`", names)
    ]
    assert homes
    assert [(module, home) for module, home in homes if not f"{home}.".startswith(f"{module}.")] == []


@pytest.mark.parametrize(("module", "names"), ROWS)
def test_public_names_can_be_imported(module, names):
    imported = importlib.import_module(module)
    listed = imported.__all__ if "__all__" in names else re.findall(r"`(\w+)`", names)
    assert [name for name in listed if not hasattr(imported, name)] == []


def test_cluster_reaches_its_servers_without_being_told_how(tmp_path):
    assert DemoCluster(ClusterPlan.with_free_ports(tmp_path)).access is admin_connection_info
    assert inspect.signature(running_cluster).parameters["access"].default is admin_connection_info
