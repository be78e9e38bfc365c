"""One cluster for all facts that need one; made anew only after a test that failed."""

import gc
from collections.abc import Iterator

import pytest

from tests.end_to_end.conftest import FAILED, ClusterSource, pytest_runtest_makereport
from tests.facts.facts_on_a_cluster import FactCluster

__all__ = ["pytest_runtest_makereport"]

SOURCE = ClusterSource({})


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    # Three idle nodes would take memory and time from the tests that follow.
    if nextitem is None or nextitem.path.parent != item.path.parent:
        SOURCE.close()


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[FactCluster]:
    """Three nodes that serve, with proxies; a test must leave them so."""
    found = FactCluster(SOURCE.get())
    yield found
    found.close_clients()
    gc.collect()
    if request.node.stash.get(FAILED, False):
        for number in found.numbers:
            print(f"--- node-{number}\n{found.nodes.log_tail(number, 40)}")
        SOURCE.close(keep_files=True)
