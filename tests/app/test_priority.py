"""A worker's priority: raised where it may be, and left alone where somebody has chosen one."""

import os
import subprocess
import sys

import pytest

from wolfscale.app.proxies.priority import NICE, RELAYING_NICE

pytestmark = pytest.mark.slow

PROGRAM = """
import os, resource, trio, trio.testing
from wolfscale.app.proxies.priority import LOOK_SECONDS, stay_ahead
from wolfscale.proxy.statistics import Statistics

async def main():
    statistics = Statistics()
    {before}
    async with trio.open_nursery() as nursery:
        nursery.start_soon(stay_ahead, statistics)
        await trio.sleep(LOOK_SECONDS / 2)
        {meanwhile}
        for statements in (0, 1, 1):
            print(os.nice(0))
            statistics.leader_statements = statements
            await trio.sleep(LOOK_SECONDS)
        nursery.cancel_scope.cancel()

trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
"""


def nicenesses(before="pass", meanwhile="pass"):
    """At the start, while clients ask nothing, and when they do again."""
    program = PROGRAM.format(before=before, meanwhile=meanwhile)
    return [int(line) for line in subprocess.check_output([sys.executable, "-c", program]).split()]


def test_priority_is_raised_where_the_system_allows_it_and_further_for_own_clients():
    allowed = subprocess.run(["nice", "-n", str(NICE), "nice"], capture_output=True, check=True).stdout
    is_raised = os.nice(0) == 0 and int(allowed) == NICE
    assert nicenesses() == ([NICE, RELAYING_NICE, NICE] if is_raised else [os.nice(0)] * 3)


def test_priority_that_somebody_has_chosen_stays():
    assert nicenesses(before="os.nice(3)") == [min(19, os.nice(0) + 3)] * 3
    assert nicenesses(meanwhile="os.setpriority(os.PRIO_PROCESS, 0, 19)") == [19] * 3


def test_worker_without_the_right_goes_on_as_it_is():
    unprivileged = "resource.setrlimit(resource.RLIMIT_NICE, (0, 0)); os.setuid(os.getuid() or 65534)"
    assert nicenesses(before=unprivileged) == [os.nice(0)] * 3
