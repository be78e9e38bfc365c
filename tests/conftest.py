"""Async tests run under trio; `@pytest.mark.autojump` gives them trio's MockClock."""

import functools
import gc
import inspect
import json
import logging
import os
import ssl
import sys
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import hypothesis
import pymysql.connections
import pytest
import trio
import trio.testing
from xdist.scheduler import LoadFileScheduling

from tests.essential import ESSENTIAL
from tests.support.paths import ROOT
from tests.support.requirements import why_unmet

pytest_plugins = (
    "tests.support.durations",
    "tests.support.no_skips",
    "tests.support.orphans",
    "tests.support.resuming",
)

LIMIT_SECONDS = 3000.0 if os.environ.get("WOLFSCALE_HYPOTHESIS") == "chaos" else 600.0
"""No test takes longer; one that waits for what never comes must not take the whole run with it."""

hypothesis.settings.register_profile(
    "fixed",
    derandomize=True,
    deadline=None,
    print_blob=True,
    database=None,
    suppress_health_check=list(hypothesis.HealthCheck),
)
hypothesis.settings.register_profile("brief", hypothesis.settings.get_profile("fixed"), max_examples=25)
hypothesis.settings.register_profile(
    "chaos", deadline=None, print_blob=True, suppress_health_check=list(hypothesis.HealthCheck)
)
hypothesis.settings.load_profile(os.environ.get("WOLFSCALE_HYPOTHESIS", "fixed"))


_connections: Any = pymysql.connections.Connection
_create_ssl_context = _connections._create_ssl_ctx


@functools.cache
def _context_that_checks_nothing() -> Any:
    return _create_ssl_context(None, {})


def _ssl_context(connection: object, settings: object) -> Any:
    return _create_ssl_context(connection, settings) if settings else _context_that_checks_nothing()


# PyMySQL reads all of the machine's certificates for each connection, a tenth of a second, to check none.
_connections._create_ssl_ctx = _ssl_context

_force_close = _connections._force_close


def _close_and_clear_errors(connection: object) -> None:
    _force_close(connection)
    # Creating any TLS object clears the thread's error queue.
    _context_that_checks_nothing().wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO())


# Python 3.13 leaves a broken socket's error in OpenSSL's queue, and the next read of any socket reports it.
_connections._force_close = _close_and_clear_errors


SLOWEST_FIRST = ("faults", "cluster", "browser", "mariadb")
"""These are the kinds of tests with servers, by how long their files take."""


MOUNTING = (
    "tests/containers/",
    "tests/faults/test_crash_points.py",
    "tests/faults/test_directory_sync.py",
    "tests/faults/test_faulty_disks.py",
    "tests/faults/test_ddl_markers.py",
    "tests/faults/test_loop_disk.py",
    "tests/faults/test_power_cuts.py",
    "tests/replication/mariadb/test_progress_mariadb.py",
    "tests/replication/mariadb/test_servers_on.py",
    "tests/service/test_service.py",
)
"""Tests of one process: a mount namespace that one of them makes keeps the others' disks mounted."""

FACTS = "tests/facts/"
"""Likewise: they share a cluster, which takes longer to start than most of them take."""


class FileScheduling(LoadFileScheduling):  # type: ignore[misc]
    """All tests of a file go to one process, and so do those of several files that belong together."""

    def _split_scope(self, nodeid: str) -> str:
        file: str = super()._split_scope(nodeid)
        if file.startswith(MOUNTING):
            return "mounting"
        return FACTS if file.startswith(FACTS) else file


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: object) -> LoadFileScheduling | None:
    return FileScheduling(config, log) if config.getoption("dist") == "loadfile" else None


class _WithFields(logging.Formatter):
    """The report of a failed test shows each event's fields, which hold its reason."""

    def formatMessage(self, record: logging.LogRecord) -> str:
        return f"{super().formatMessage(record)} {getattr(record, 'wolfscale_fields', '')}"


@pytest.fixture
def patient_with_files(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a refresh wait for changed certificates and tokens, however busy the machine is."""
    monkeypatch.setattr("wolfscale.host.security.watched_files.WAIT_SECONDS", LIMIT_SECONDS)


def pytest_sessionstart(session: pytest.Session) -> None:
    report = session.config.pluginmanager.getplugin("logging-plugin").report_handler
    report.setFormatter(_WithFields("%(asctime)s %(levelname)s %(name)s: %(message)s"))


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark the essential tests, and order the files so that no long one is begun last.

    The files of a directory stay together where they may share servers. The others come last, the
    longest first, so that all processes end together.
    """
    ranks: dict[str, int] = {}
    for item in items:
        if item.nodeid.startswith(ESSENTIAL):
            item.add_marker("essential")
        marks = {mark.name for mark in item.iter_markers()}
        rank = next((rank for rank, mark in enumerate(SLOWEST_FIRST) if mark in marks), len(SLOWEST_FIRST))
        file = item.nodeid.partition("::")[0]
        ranks[file] = min(rank, ranks.get(file, rank))
    seconds = json.loads((ROOT / "tests" / "durations.json").read_text())
    places = {
        file: (rank, file.split("/")[:2] if rank < len(SLOWEST_FIRST) else [], -seconds.get(file, 0))
        for file, rank in ranks.items()
    }
    items.sort(key=lambda item: places[item.nodeid.partition("::")[0]])


def pytest_collection() -> None:
    """Spare the collection of tests the garbage collector, which would take a second to find little."""
    gc.disable()


def pytest_collection_finish() -> None:
    """Take what thousands of collected tests are made of out of every later garbage collection."""
    gc.collect()
    gc.freeze()
    gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip a test that requires what the machine lacks, before any of its fixtures is made."""
    for mark in item.iter_markers("requires"):
        for requirement in mark.args:
            if reason := why_unmet(requirement):
                item.add_marker(pytest.mark.skip(reason=reason))
                return


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    if not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    arguments = {name: pyfuncitem.funcargs[name] for name in pyfuncitem._fixtureinfo.argnames}
    if pyfuncitem.get_closest_marker("autojump"):
        clock = trio.testing.MockClock(autojump_threshold=0)
        trio.run(lambda: pyfuncitem.obj(**arguments), clock=clock)
    else:
        trio.run(_within_limit, lambda: pyfuncitem.obj(**arguments))
    return True


async def _within_limit(test: Callable[[], Awaitable[None]]) -> None:
    """Run a test; one that does not end is told where all its tasks stand, and cancelled."""
    with trio.CancelScope() as scope:
        # A nursery here would wrap what the test raises.
        trio.lowlevel.spawn_system_task(_cancel_at_limit, scope, trio.lowlevel.current_task())
        await test()
    if scope.cancelled_caught:
        pytest.fail(f"the test has not ended within {LIMIT_SECONDS:.0f} s")


async def _cancel_at_limit(scope: trio.CancelScope, task: trio.lowlevel.Task) -> None:
    await trio.sleep(LIMIT_SECONDS)
    print("where the test's tasks stand:", *_stacks(task), sep="\n", file=sys.stderr)
    scope.cancel()


def _stacks(task: trio.lowlevel.Task) -> Iterator[str]:
    yield task.name
    for frame, line in task.iter_await_frames():
        yield f"    {frame.f_code.co_filename}:{line} {frame.f_code.co_name}"
    for nursery in task.child_nurseries:
        for child in nursery.child_tasks:
            yield from _stacks(child)
