"""A worker's priority: raised where it may be, and left alone where somebody has chosen one."""

import os
import subprocess
import sys

import pytest

from wolfscale.host.priority import NICE

pytestmark = pytest.mark.slow

PROGRAM = """
import os, resource
from wolfscale.host.priority import raise_priority

{before}
raise_priority()
print(os.nice(0))
"""


def niceness(before="pass"):
    return int(subprocess.check_output([sys.executable, "-c", PROGRAM.format(before=before)]))


def test_priority_is_raised_where_the_system_allows_it():
    allowed = subprocess.run(["nice", "-n", str(NICE), "nice"], capture_output=True, check=True).stdout
    is_raised = os.nice(0) == 0 and int(allowed) == NICE
    assert niceness() == (NICE if is_raised else os.nice(0))


def test_priority_of_a_node_is_inherited_neither_by_its_threads_nor_by_its_children():
    program = """
import os, subprocess, threading
from wolfscale.host.priority import raise_priority

raise_priority(is_inherited=False)
print(os.nice(0), int(subprocess.check_output("nice")))
threading.Thread(target=lambda: print(os.nice(0))).start()
"""
    found = subprocess.check_output([sys.executable, "-c", program]).split()
    assert list(map(int, found)) == [niceness(), os.nice(0), os.nice(0)]


def test_priority_that_somebody_has_chosen_stays():
    assert niceness(before="os.nice(3)") == min(19, os.nice(0) + 3)


def test_worker_without_the_right_goes_on_as_it_is():
    unprivileged = "resource.setrlimit(resource.RLIMIT_NICE, (0, 0)); os.setuid(os.getuid() or 65534)"
    assert niceness(before=unprivileged) == os.nice(0)
