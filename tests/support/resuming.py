"""This plugin of pytest records the tests that pass, so that a long run can be resumed without them."""

from pathlib import Path

import pytest

HINT = "To run only the tests that have not passed, repeat the command with RESUME=1: make test-all RESUME=1"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--record-passed", type=Path, metavar="FILE", help="list each test that passes in FILE")
    parser.addoption("--resume", action="store_true", help="leave out the tests that FILE lists already")


def pytest_configure(config: pytest.Config) -> None:
    record, resumes = config.getoption("record_passed"), config.getoption("resume")
    if record is None:
        if resumes:
            raise pytest.UsageError("--resume needs --record-passed=FILE")
    elif hasattr(config, "workerinput"):
        config.pluginmanager.register(_Selection(config.workerinput["passed_before"]))
    else:
        # A last line without its end was cut off, and may be the name of another test.
        passed = record.read_text().split("\n")[:-1] if resumes and record.exists() else []
        selection = _Selection(passed)
        config.pluginmanager.register(selection)
        if not (config.option.collectonly or config.option.help):
            config.pluginmanager.register(_Recorder(record, selection))


class _Selection:
    """This part runs wherever tests are collected, and leaves out those that have passed before."""

    def __init__(self, passed: list[str]) -> None:
        self.passed = passed
        self.left_out = 0

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        passed = set(self.passed)
        done = [item for item in items if item.nodeid in passed]
        items[:] = [item for item in items if item.nodeid not in passed]
        config.hook.pytest_deselected(items=done)
        self.left_out = len(done)
        getattr(config, "workeroutput", {})["left_out"] = self.left_out


class _Recorder:
    """This part runs in the one process that gets all reports, and alone writes the record."""

    def __init__(self, record: Path, selection: _Selection) -> None:
        self._record = record
        self._selection = selection
        self._awaiting_teardown: set[str] = set()
        self._has_failed: set[str] = set()
        self._is_unfinished = False
        record.parent.mkdir(parents=True, exist_ok=True)
        record.write_text("".join(f"{test}\n" for test in selection.passed))

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node) -> None:
        # A worker that replaces a crashed one must collect the same tests, although the record has grown.
        node.workerinput["passed_before"] = self._selection.passed

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node) -> None:
        self._selection.left_out = getattr(node, "workeroutput", {}).get("left_out", self._selection.left_out)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self._has_failed.add(report.nodeid)
        elif report.when == "call" and report.passed:
            self._awaiting_teardown.add(report.nodeid)
        elif report.when == "teardown" and report.nodeid in self._awaiting_teardown - self._has_failed:
            with self._record.open("a") as record:
                record.write(f"{report.nodeid}\n")

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self._selection.left_out:
            session.exitstatus = pytest.ExitCode.OK
        self._is_unfinished = session.exitstatus in (
            pytest.ExitCode.TESTS_FAILED,
            pytest.ExitCode.INTERRUPTED,
            pytest.ExitCode.INTERNAL_ERROR,
        )

    def pytest_terminal_summary(self, terminalreporter) -> None:
        if self._selection.left_out:
            terminalreporter.write_line(f"{self._selection.left_out} passed before, and did not run again")

    def pytest_unconfigure(self) -> None:
        if self._is_unfinished:
            print(HINT)
