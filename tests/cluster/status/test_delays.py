import os
from types import SimpleNamespace

import pytest
import trio

from wolfscale.cluster.status.delays import DelayMeter, loop_delay
from wolfscale.common.reports.histogram import Histogram
from wolfscale.replication.members.slowness import Resource


async def test_meter_reports_the_mean_sync_since_its_last_sample_and_none_without_syncs(monkeypatch):
    monkeypatch.setattr("wolfscale.cluster.status.delays.next_aligned", lambda _: trio.current_time())
    syncs = Histogram()
    meter = DelayMeter(syncs, lambda: [os.getpid(), 2**23], cores=2)
    syncs.observe(9)
    await meter.measure()
    syncs.observe(0.1)
    syncs.observe(0.3)
    assert (await meter.measure())[Resource.DISK].delay_seconds == pytest.approx(0.2)
    assert list(await meter.measure()) == [Resource.PROCESSOR]


@pytest.mark.parametrize(("worked", "delay"), [(0.0, 0.48), (0.4, 0.1), (0.7, 0.0)])
async def test_loop_delay_leaves_out_the_work_of_the_process_itself(monkeypatch, worked, delay):
    clocks = SimpleNamespace(monotonic=iter([0, 0.5]).__next__, process_time=iter([0, worked]).__next__)
    monkeypatch.setattr("wolfscale.cluster.status.delays.time", clocks)
    assert await loop_delay(0.02) == pytest.approx(delay)
