"""A worker's priority: raised where it may be, and left alone where somebody has chosen one."""

import os
import subprocess
import sys

import pytest

from wolfscale.app.proxies.priority import NICE

pytestmark = pytest.mark.slow


def niceness_after(preparation):
    program = (
        f"import os, resource; from wolfscale.app.proxies.priority import go_ahead; {preparation}; "
        "go_ahead(); print(os.nice(0))"
    )
    return int(subprocess.check_output([sys.executable, "-c", program]))


def test_priority_is_raised_where_the_system_allows_it():
    allowed = subprocess.run(["nice", "-n", str(NICE), "nice"], capture_output=True, check=True).stdout
    assert niceness_after("pass") == (int(allowed) if os.nice(0) == 0 else os.nice(0))


def test_priority_that_somebody_has_chosen_stays():
    assert niceness_after("os.nice(3)") == min(19, os.nice(0) + 3)


def test_worker_without_the_right_goes_on_as_it_is():
    unprivileged = "resource.setrlimit(resource.RLIMIT_NICE, (0, 0)); os.setuid(os.getuid() or 65534)"
    assert niceness_after(unprivileged) == os.nice(0)
