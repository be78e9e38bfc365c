"""`.ci/steps` runs the parts of the gate and of a release's check, and sums them up."""

import re
import shutil
import subprocess

import pytest

from tests.support.paths import ROOT

MAKEFILE = "good:\n\t@echo ran good $(SEED)\nbad:\n\t@false\n"


@pytest.mark.parametrize(
    ("arguments", "code", "outcomes"),
    [
        (["good", "good SEED=1"], 0, ["passed", "passed", "passed"]),
        (["bad", "good SEED=1"], 1, ["FAILED", "not run", "FAILED"]),
        (["--keep-going", "bad", "good SEED=1"], 1, ["FAILED", "passed", "FAILED"]),
    ],
)
def test_summary_has_the_outcome_of_each_step_and_of_all(tmp_path, arguments, code, outcomes):
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    (tmp_path / "Makefile").write_text(MAKEFILE)
    done = subprocess.run([tmp_path / ".ci/steps", *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == code
    assert re.findall(r"(?m)^(passed|FAILED|not run) ", done.stdout) == outcomes
    assert ("ran good 1" in done.stdout) == (outcomes[1] == "passed")
    assert re.search(r"\d:\d\d  in all", done.stdout)
