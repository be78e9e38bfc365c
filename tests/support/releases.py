"""This module knows the released versions, and gets their sources from the repository's history."""

import fcntl
import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.paths import ROOT

RELEASED = ("7ecdba3", "44db14c", "71020c6f", "c7305a32", "e0a6d8be", "62087bac", "03e4008c", "6ccd41d6")
"""These are the commits of the releases, the oldest first."""

EXTRACTED = ROOT / "build" / "releases"
_SYSTEM_CALLS = Path(__file__).with_name("release_system_calls.py")


class MissingReleaseError(Exception):
    """The checkout does not hold the commit of a release."""


def source_of(commit: str) -> Path:
    """Return the directory that makes a process run a release when it is in PYTHONPATH.

    The first caller extracts and compiles it, and others wait for that.
    """
    release = EXTRACTED / commit
    EXTRACTED.mkdir(parents=True, exist_ok=True)
    with (EXTRACTED / f"{commit}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not release.exists():
            archive = _archive(commit)
            # An interruption must leave nothing that the next caller takes for a whole release.
            unfinished = EXTRACTED / f"{commit}.new"
            shutil.rmtree(unfinished, ignore_errors=True)
            unfinished.mkdir()
            subprocess.run(["tar", "-x", "-C", unfinished], input=archive, check=True)
            for module in unfinished.glob("src/wolfscale/__init__.py"):
                module.write_text(f"{module.read_text()}import wolfscale.release_system_calls\n")
                shutil.copy(_SYSTEM_CALLS, module.parent)
            subprocess.run([sys.executable, "-m", "compileall", "-q", unfinished], check=True)
            unfinished.rename(release)
    return release / "src"


def version_of(commit: str) -> str:
    """Return the version number that a release reports."""
    return re.findall(
        r'(?m)^__version__ = "(.*)"', (source_of(commit) / "wolfscale/__init__.py").read_text()
    )[0]


def _archive(commit: str) -> bytes:
    try:
        return subprocess.run(
            ["git", "archive", commit, "src"], cwd=ROOT, capture_output=True, check=True
        ).stdout
    except FileNotFoundError:
        reason = "git is not installed"
    except subprocess.CalledProcessError as error:
        reason = error.stderr.decode(errors="replace").strip()
    raise MissingReleaseError(
        f"the release {commit} cannot be read from the history of {ROOT} ({reason}). "
        "Run this test in a clone with the whole history; `git fetch --unshallow` completes a shallow one."
    )


if __name__ == "__main__":
    for each in RELEASED:
        source_of(each)
