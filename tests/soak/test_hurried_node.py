"""The soak's command starts on the last release too, although only some seeds have such a member."""

import os
import subprocess
import sys

from tests.soak import hurried_node
from tests.support.releases import RELEASED, source_of, version_of


def test_command_runs_on_the_last_release():
    printed = subprocess.run(
        [sys.executable, "-P", hurried_node.__file__, "--version"],
        env=os.environ | {"PYTHONPATH": str(source_of(RELEASED[-1]))},
        capture_output=True,
        text=True,
        check=False,
    )
    assert printed.returncode == 0, printed.stderr
    assert version_of(RELEASED[-1]) in printed.stdout
