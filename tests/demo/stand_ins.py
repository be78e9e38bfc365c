"""This module starts `fake_node` in the place of a node."""

import subprocess
import sys
from pathlib import Path

from tests.support.paths import ROOT


def start_fake(config: Path, log: Path, *, bootstrap: bool) -> subprocess.Popen[bytes]:
    with log.open("ab") as output:
        return subprocess.Popen(
            [
                sys.executable,
                "-m",
                "tests.demo.fake_node",
                str(config),
                *(["--bootstrap"] if bootstrap else []),
            ],
            stdout=output,
            stderr=output,
            process_group=0,
            cwd=ROOT,
        )
