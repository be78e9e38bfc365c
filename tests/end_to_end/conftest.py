"""Clusters for tests: one for all modules with the same settings, made anew only after a test that failed."""

import gc
import json
import shutil
from collections.abc import Generator, Iterator
from contextlib import ExitStack
from pathlib import Path
from types import ModuleType

import pymysql
import pytest
import trio

from tests.support.cluster.logs import assert_no_secret
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.mariadb import SCHEMAS_AND_ACCOUNTS
from wolfscale.api.verification import VerifyRequest
from wolfscale.api.verify_client import VerifyClient
from wolfscale.cluster.http_sql.api_account import USER as API_USER
from wolfscale.demo.plan import Settings

HERE = Path(__file__).parent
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
        if HERE in item.path.parents:
            item.add_marker(leaks)


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    # Three idle nodes would take memory and time from the tests that follow.
    if nextitem is None or HERE not in nextitem.path.parents:
        with ExitStack() as closing:
            for source in SHARED.values():
                closing.callback(source.close)


async def _made(cluster: ClusterUnderTest) -> set[str]:
    return {what for rows in await cluster.on_writable(SCHEMAS_AND_ACCOUNTS) for (what,) in rows}


class SpoiledError(Exception):
    """An earlier module has left the members with different data."""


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
            except (pymysql.MySQLError, SpoiledError) as error:  # such as a forgotten connection's lock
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
        if self._settings.get("cluster", {}).get("verify_percent") == 0:
            # Such modules damage data, and only a comparison confirms their last repairs.
            report = await VerifyClient(cluster.node(1).endpoint).compare(VerifyRequest(percent=100))
            if not report.is_equal:
                raise SpoiledError(report)
            for number in cluster.numbers:
                shutil.rmtree(cluster.node(number).data_dir / "replaced-rows", ignore_errors=True)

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


SHARED: dict[str, ClusterSource] = {}
"""These sources are kept by their settings: starting a cluster takes longer than most tests."""


def _sharing_key(module: ModuleType) -> str | None:
    """Return what the modules that may share a cluster have in common, or None if this one shares none."""
    if getattr(module, "OWN_CLUSTER", False):
        return None
    return json.dumps(getattr(module, "SETTINGS", {}), sort_keys=True)


def _is_wanted_later(request: pytest.FixtureRequest, key: str) -> bool:
    modules = list(dict.fromkeys(item.module for item in request.session.items if HERE in item.path.parents))
    return key in map(_sharing_key, modules[modules.index(request.module) + 1 :])


@pytest.fixture(scope="module")
def cluster_source(request: pytest.FixtureRequest) -> Iterator[ClusterSource]:
    """Yield the source for the module's `SETTINGS`, which are keys of wolfscale.toml for all nodes.

    A module sets `OWN_CLUSTER` if it needs a new cluster, or leaves one that others cannot use.
    """
    key = _sharing_key(request.module)
    source = ClusterSource(getattr(request.module, "SETTINGS", {}))
    if key is not None:
        source = SHARED.setdefault(key, source)
        source.clear()
    yield source
    if key is None or not _is_wanted_later(request, key):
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


@pytest.fixture
def nobody_in_doubt(cluster: ClusterUnderTest) -> Iterator[None]:
    """Check that no member has doubted its data or was cloned during the test."""
    for number in cluster.numbers:
        cluster.plant(number)
    yield
    assert all(map(cluster.keeps_its_data, cluster.numbers))
