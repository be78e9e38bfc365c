"""This module runs the scripts that drive the clients."""

import subprocess
from pathlib import Path

SCRIPTS = Path(__file__).parent / "scripts"


LIMIT_SECONDS = 120


def run(command: list[str | Path], *, directory: Path | None = None, text: str | None = None) -> str:
    done = subprocess.run(
        command,
        cwd=directory,
        input=text,
        capture_output=True,
        encoding="utf-8",
        timeout=LIMIT_SECONDS,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
