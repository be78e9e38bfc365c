"""The processor time of processes, and the time that cores have had to spare."""

import math
import os
import subprocess
import sys
import time

import pytest

from wolfscale.host import processors
from wolfscale.host.processors import ProcessorMeter, processor_seconds, spare_seconds
from wolfscale.host.resources import Resources

STAT = """cpu  9999 9999 9999 9999 9999 0 0 0 0 0
cpu0 1000 100 1000 200 300 7 7 7 0 0
cpu1 1000 0 1000 400 0 7 7 7 0 0
cpu10 1000 0 1000 5000 0 7 7 7 0 0
intr 1 2 3
"""


def test_processor_time_is_that_of_the_process_and_nothing_once_it_has_ended():
    before, seconds, after = time.process_time(), processor_seconds(os.getpid()), time.process_time()
    assert before <= seconds <= after
    with subprocess.Popen([sys.executable, "-S", "-c", ""]) as child:
        pass
    assert processor_seconds(child.pid) == 0


def test_spare_time_is_idle_or_of_low_priority_and_unknown_for_a_core_that_is_not_listed(tmp_path):
    (stat := tmp_path / "stat").write_text(STAT)
    assert spare_seconds({0, 1}, stat) == 1000 / os.sysconf("SC_CLK_TCK")
    assert math.isnan(spare_seconds({0, 2}, stat))
    assert math.isnan(spare_seconds({0}, tmp_path / "missing"))
    assert spare_seconds(os.sched_getaffinity(0)) > 0


@pytest.mark.parametrize(("spare", "room"), [(3, 0.25), (0.1, 0.05), (math.nan, 0.25)])
def test_room_is_what_neither_the_quota_nor_other_programs_withhold(monkeypatch, spare, room):
    now, process_ids = [1], [7, 8]
    monkeypatch.setattr(processors.time, "monotonic", lambda: now[0])
    monkeypatch.setattr(processors, "own_resources", lambda: Resources(cores=2, memory_mb=1))
    monkeypatch.setattr(processors, "processor_seconds", lambda id: id * 1000 + 0.75 * now[0])
    monkeypatch.setattr(processors, "spare_seconds", lambda _: spare * now[0])
    meter = ProcessorMeter(lambda: process_ids)
    for now[0] in (2, 3, 4):
        use = meter.sample()
        process_ids += [9] * (now[0] == 3)  # The past of a process that is new to the meter does not count.
    assert use == pytest.approx((2, 0.75, room))
