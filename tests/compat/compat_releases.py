"""A test starts the processes of a release with this module."""

import subprocess
import sys
from contextlib import contextmanager

import pytest

from tests.support.releases import source_of


@contextmanager
def running_release(commit):
    """Let the processes that start during the block run a release."""
    with pytest.MonkeyPatch.context() as released:
        released.setenv("PYTHONPATH", str(source_of(commit)))
        asked = [sys.executable, "-c", "import wolfscale; print(wolfscale.__file__)"]
        assert subprocess.check_output(asked).startswith(bytes(source_of(commit)))
        yield released
