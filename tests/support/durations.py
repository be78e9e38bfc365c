"""This plugin of pytest keeps the seconds of each test file that takes two or more, to order them by."""

import json
from collections import Counter

import pytest

DURATIONS = "tests/durations.json"
LEAST_SECONDS = 2


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--store-durations", action="store_true", help=f"merge this run into {DURATIONS}")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("store_durations"):
        config.pluginmanager.register(_Measurement())


def _file_of(test: str) -> str:
    return test.partition("::")[0]


class _Measurement:
    """A file that ran whole gets the time that it took. One that ran in part takes at least that long."""

    def __init__(self) -> None:
        self._collected: Counter[str] = Counter()
        self._ended: Counter[str] = Counter()
        self._passed: set[str] = set()
        self._failed: set[str] = set()
        self._seconds: Counter[str] = Counter()

    def pytest_itemcollected(self, item: pytest.Item) -> None:
        self._collected[_file_of(item.nodeid)] += 1

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node) -> None:
        self._collected |= Counter(getattr(node, "workeroutput", {}).get("collected", {}))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        file = _file_of(report.nodeid)
        self._seconds[file] += report.duration
        self._ended[file] += report.when == "teardown"
        if report.failed:
            self._failed.add(file)
        elif report.passed and report.when == "call":
            self._passed.add(file)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        config = session.config
        if hasattr(config, "workeroutput"):
            config.workeroutput["collected"] = dict(self._collected)
            return
        # Of a file whose tests are named one by one, the others are never collected.
        named = {
            (config.invocation_params.dir / _file_of(each)).resolve() for each in config.args if "::" in each
        }
        merged = json.loads((config.rootpath / DURATIONS).read_text())
        for file in self._passed - self._failed:
            is_whole = self._ended[file] == self._collected[file] and config.rootpath / file not in named
            merged[file] = round(max(self._seconds[file], 0 if is_whole else merged.get(file, 0)))
        kept = {
            file: seconds
            for file, seconds in Counter(merged).most_common()
            if seconds >= LEAST_SECONDS and (config.rootpath / file).exists()
        }
        (config.rootpath / DURATIONS).write_text(json.dumps(kept, indent=0) + "\n")
