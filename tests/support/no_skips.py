"""This plugin of pytest fails a run that skipped a test, for targets whose success must prove something."""

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--no-skips", action="store_true", help="fail if a test is skipped")


def pytest_sessionfinish(session: pytest.Session) -> None:
    if session.config.getoption("no_skips") and session.exitstatus == pytest.ExitCode.OK:
        reporter = session.config.pluginmanager.getplugin("terminalreporter")
        if reporter.stats.get("skipped"):
            reporter.write_line("\nThis run fails, since it must not skip tests. Their reasons follow.")
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
