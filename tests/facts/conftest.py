"""One cluster for all facts that need one; made anew only after a test that failed."""

import gc
from collections.abc import Generator, Iterator

import pytest

from tests.facts.facts_on_a_cluster import FactCluster

FAILED = pytest.StashKey[bool]()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        item.stash[FAILED] = True
    return report


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    # Three idle nodes would take memory and time from the tests that follow.
    if nextitem is None or nextitem.path.parent != item.path.parent:
        SOURCE.close()


class ClusterSource:
    """Hands out the cluster."""

    def __init__(self) -> None:
        self._cluster: FactCluster | None = None

    def get(self) -> FactCluster:
        if self._cluster is None:
            cluster = FactCluster()
            cluster.start()
            self._cluster = cluster
        return self._cluster

    def close(self) -> None:
        cluster, self._cluster = self._cluster, None
        if cluster is not None:
            cluster.stop()


SOURCE = ClusterSource()


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[FactCluster]:
    """Three nodes that serve, with proxies; a test must leave them so."""
    found = SOURCE.get()
    found.settle()
    yield found
    found.close_clients()
    gc.collect()
    if request.node.stash.get(FAILED, False):
        for number in found.numbers:
            print(f"--- node-{number}\n{found.log_tail(number, 40)}")
        SOURCE.close()
