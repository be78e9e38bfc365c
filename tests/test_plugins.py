"""The plugins behind `RESUME=1`, `--store-durations` and `--no-skips` are tried on tiny projects."""

import json
import os
import subprocess
import sys

import pytest

from tests.support.paths import ROOT
from tests.support.resuming import HINT

pytestmark = pytest.mark.slow

CONFTEST = """
import os, pathlib, pytest

pytest_plugins = ("tests.support.durations", "tests.support.no_skips", "tests.support.resuming")

@pytest.fixture(autouse=True)
def noted(request):
    with open("ran", "a") as ran:
        ran.write(request.node.name + " ")

@pytest.fixture
def broken():
    return pathlib.Path("broken").exists()

@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(call):
    report = yield
    report.duration = 5.0 if call.when == "call" else 0.0
    return report
"""
WORKERS = ("-p", "xdist.plugin", "-n", "2", "--dist", "loadfile")
EITHER_WAY = pytest.mark.parametrize("way", [(), WORKERS], ids=["one process", "workers"])
RECORD = "--record-passed=build/passed"


class Project:
    def __init__(self, directory):
        self.directory = directory
        (directory / "tests").mkdir()
        self.write("pytest.ini", "")
        self.write("conftest.py", CONFTEST)
        self.write("broken", "")

    def write(self, name, text):
        (self.directory / name).write_text(text)

    def mend(self):
        (self.directory / "broken").unlink()

    def run(self, *arguments):
        """Run pytest, keep its output's last line, and return its exit code with the tests that began."""
        self.write("ran", "")
        done = subprocess.run(
            [sys.executable, "-P", "-m", "pytest", "-q", "-p", "no:cacheprovider", *arguments],
            cwd=self.directory,
            env={**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
            capture_output=True,
            text=True,
            check=False,
        )
        print(done.stdout, done.stderr)
        self.last_line = done.stdout.rstrip().rpartition("\n")[2]
        return done.returncode, set((self.directory / "ran").read_text().replace("test_", "").split())


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path)


MIXED = """
import pytest

@pytest.fixture
def untidy(broken):
    yield
    assert not broken

def test_passes(): ...
def test_fails(broken): assert not broken
def test_fails_at_the_end(untidy): ...
def test_skipped(broken):
    if broken: pytest.skip()
"""


@EITHER_WAY
def test_resumed_run_has_only_what_did_not_pass_and_a_plain_one_has_all(project, way):
    project.write("test_mixed.py", MIXED)
    project.write("test_other.py", "def test_other(): ...")
    rest = {"fails", "fails_at_the_end", "skipped"}
    assert project.run(*way, RECORD, "--resume") == (1, {"passes", "other", *rest})
    assert project.last_line == HINT
    project.mend()
    assert project.run(*way, RECORD, "--resume") == (0, rest)
    assert project.last_line != HINT
    assert project.run(*way, RECORD, "--resume") == (0, set())
    assert project.run(*way, RECORD, "-k", "passes") == (0, {"passes"})
    assert project.run(*way, RECORD, "--resume") == (0, {"other", *rest})


@pytest.mark.parametrize(("ending", "code"), [("SIGINT", 2), ("SIGKILL", -9)])
def test_run_that_is_ended_keeps_what_has_passed(project, ending, code):
    project.write(
        "test_ended.py",
        "import signal\n"
        "signal.signal(signal.SIGINT, signal.default_int_handler)\n"
        "def test_first(): ...\n"
        f"def test_ends(broken): broken and signal.raise_signal(signal.{ending})\n"
        "def test_last(): ...\n",
    )
    assert project.run(RECORD) == (code, {"first", "ends"})
    assert (project.last_line == HINT) == (ending == "SIGINT")
    project.mend()
    assert project.run(RECORD, "--resume") == (0, {"ends", "last"})


def test_worker_that_replaces_a_crashed_one_runs_the_rest(project):
    project.write(
        "test_crash.py",
        "import os\n"
        "def test_first(): ...\n"
        "def test_crashes(broken): broken and (os.unlink('broken'), os._exit(1))\n"
        "def test_last(): ...\n",
    )
    way = ("-p", "xdist.plugin", "-n", "1")
    assert project.run(*way, RECORD, "--resume") == (1, {"first", "crashes", "last"})
    assert project.run(RECORD, "--resume") == (0, {"crashes"})


def test_line_that_was_cut_off_counts_for_nothing_and_neither_does_an_empty_choice(project):
    project.write("test_cut.py", "def test_a(): ...\ndef test_ab(): ...")
    project.write("passed", "test_cut.py::test_a")
    assert project.run("--record-passed=passed", "--resume") == (0, {"a", "ab"})
    assert project.run("--record-passed=passed", "--resume", "-k", "none") == (5, set())


@EITHER_WAY
def test_durations_change_only_as_far_as_the_run_shows(project, way):
    before = {"whole": 90, "part": 90, "grown": 2, "named": 90, "failed": 90, "absent": 90}
    for name in (*before, "new"):
        last = "left_out" if name in ("part", "grown") else "two"
        project.write(f"test_{name}.py", f"def test_one(): ...\ndef test_{last}(): assert {name != 'failed'}")
    stored = project.directory / "tests" / "durations.json"
    stored.write_text(
        json.dumps({f"test_{name}.py": value for name, value in (before | {"gone": 9}).items()})
    )
    files = [f"test_{name}.py" for name in ("whole", "part", "grown", "failed", "new")]
    project.run(*way, "--store-durations", "-k", "not left_out", *files, "test_named.py::test_one")
    after = before | {"whole": 10, "grown": 5, "new": 10}
    assert json.loads(stored.read_text()) == {f"test_{name}.py": value for name, value in after.items()}


def test_run_without_skips_fails_at_a_skip(project):
    project.write("test_mixed.py", MIXED)
    assert project.run("--no-skips", "-k", "passes")[0] == 0
    assert project.run("--no-skips", "-k", "passes or skipped")[0] == 1
