"""Clusters for tests: one for all modules with the same settings, made anew only after a test that failed."""

import gc
from collections.abc import Generator, Iterator
from pathlib import Path

import pymysql
import pytest
import trio

from tests.support.cluster.logs import assert_no_secret
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.mariadb import SCHEMAS_AND_ACCOUNTS
from wolfscale.app.http.api_account import USER as API_USER
from wolfscale.demo.plan import Settings

FAILED = pytest.StashKey[bool]()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        item.stash[FAILED] = True
    return report


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    # PyMySQL leaks its socket when a connection is refused or breaks during the login (1.1, `connect`).
    leaks = pytest.mark.filterwarnings(r"ignore:.*socket.socket (.*family=1|\[closed\]):Warning")
    for item in items:
        if item.path.parent == Path(__file__).parent:
            item.add_marker(leaks)


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    # Three idle nodes would take memory and time from the tests that follow.
    if nextitem is None or nextitem.path.parent != item.path.parent:
        PLAIN.close()


async def _made(cluster: ClusterUnderTest) -> set[str]:
    return {what for rows in await cluster.on_writable(SCHEMAS_AND_ACCOUNTS) for (what,) in rows}


class ClusterSource:
    """Hands out the module's cluster."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._cluster: ClusterUnderTest | None = None
        self._first_made: set[str] = set()

    def get(self) -> ClusterUnderTest:
        """The cluster, all nodes serving."""
        if self._cluster is None:
            self._cluster = ClusterUnderTest(settings=self._settings)
            try:
                trio.run(self._cluster.start)
                self._first_made = trio.run(_made, self._cluster)
            except BaseException:
                self.close(keep_files=True)  # half started, it would fail the tests that follow
                raise
        return self._cluster

    def clear(self) -> None:
        """Drop the schemas and accounts of earlier modules, which come in another order in each run."""
        if self._cluster is not None:
            try:
                trio.run(self._clear, self._cluster)
            except pymysql.MySQLError as error:  # such as a lock that a forgotten connection holds
                print(f"the cluster is made anew: {error}")
                self.close()

    async def _clear(self, cluster: ClusterUnderTest) -> None:
        # The leader may have made the API's account after the first list.
        added = {what for what in await _made(cluster) - self._first_made if f"'{API_USER}'" not in what}
        statements = [
            "SET foreign_key_checks = 0, lock_wait_timeout = 5, innodb_lock_wait_timeout = 5",
            *(f"DROP {what}" for what in added),
            "DROP DATABASE demo",
        ]
        await cluster.run_on(await cluster.wait_writable(), statements)
        await cluster.create_account()
        await cluster.wait_level()

    def close(self, *, keep_files: bool = False) -> None:
        """Stop the cluster; the next one is new."""
        cluster, self._cluster = self._cluster, None
        if cluster is None:
            return
        trio.run(cluster.stop)
        if not keep_files:
            try:
                assert_no_secret(cluster)
            finally:
                cluster.remove_files()


PLAIN = ClusterSource({})
"""For all modules without settings of their own: starting a cluster takes longer than most tests."""


@pytest.fixture(scope="module")
def cluster_source(request: pytest.FixtureRequest) -> Iterator[ClusterSource]:
    """The module's `SETTINGS` are keys of wolfscale.toml for all nodes, by section."""
    settings = getattr(request.module, "SETTINGS", None)
    if settings is None:
        PLAIN.clear()
        yield PLAIN
        return
    source = ClusterSource(settings)
    try:
        yield source
    finally:
        source.close()


@pytest.fixture
def cluster(cluster_source: ClusterSource, request: pytest.FixtureRequest) -> Iterator[ClusterUnderTest]:
    """Three nodes that serve; a test may do to them what it likes but must leave them so."""
    found = cluster_source.get()
    yield found
    gc.collect()
    if request.node.stash.get(FAILED, False):
        for number in found.numbers:
            print(f"--- node-{number}, {found.node(number).log_path}\n{found.log_tail(number, 40)}")
        cluster_source.close(keep_files=True)
