"""The soak measures by itself when the machine holds nodes up."""

import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import trio

from tests.soak import stall_gauge
from tests.soak.injections import Period, Stall
from tests.soak.workloads.base import Stage

WINDOW_SECONDS = 2.0
WAITING_SHARE = 0.8
"""A node has stalled if its main thread has waited for a processor during this share of a window."""


async def watch_machine(stage: Stage) -> None:
    """Record the stalls of the whole machine, until cancelled."""
    path = stage.cluster.plan.directory / "gauge"
    command = ["setpriv", "--pdeathsig", "KILL", sys.executable, "-P", stall_gauge.__file__, path]
    # That signal would come at the end of the thread in which trio starts a process.
    with subprocess.Popen(command, stdout=subprocess.PIPE, bufsize=0) as gauge:  # noqa: ASYNC220
        try:
            while True:
                await trio.lowlevel.wait_readable(gauge.stdout)
                began, ended = map(float, gauge.stdout.readline().split())
                stage.faults.stalls.append(Stall(began=began, ended=ended))
                stage.timeline.tell("machine", f"a stall of {ended - began:.1f} s")
        finally:
            gauge.kill()


async def watch_run_queue(stage: Stage) -> None:
    """Record the stalls of single nodes, until cancelled."""
    while True:
        began, before = time.time(), _waited_seconds(stage)
        await trio.sleep(WINDOW_SECONDS)
        ended, after = time.time(), _waited_seconds(stage)
        shares = {n: round((after[n] - before[n]) / (ended - began), 2) for n in before if n in after}
        stage.timeline.note("machine", f"the nodes have waited for a processor: {shares}")
        for number, share in shares.items():
            if share >= WAITING_SHARE:
                stage.faults.note_stall(number, Period(began=began, ended=ended))


def _waited_seconds(stage: Stage) -> dict[int, float]:
    """Return each node's time on a run queue (Linux, Documentation/scheduler/sched-stats.rst)."""
    cluster, found = stage.cluster, {}
    for number in filter(cluster.is_running, cluster.numbers):
        with suppress(OSError):
            found[number] = (
                int(Path(f"/proc/{cluster.process_id(number)}/schedstat").read_text().split()[1]) / 1e9
            )
    return found
