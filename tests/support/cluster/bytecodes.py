"""Nodes and workers count the bytecodes of their reactor's callbacks, in memory that a test reads.

Tasks and the reactor's own loop are left out: how often they run for a statement depends on the machine.
"""

import mmap
import os
import sys
from collections.abc import Callable
from functools import cache
from pathlib import Path
from types import FrameType

from wolfscale.host.net.reactor import Poller
from wolfscale.proxy.execution import freshness
from wolfscale.raft import lease_grants
from wolfscale.replication.binlog_server import binlog_server
from wolfscale.replication.lifecycle import announced_commits

_BYTES = 8


@cache
def counter_of(directory: Path, pid: int) -> memoryview:
    """Return the shared memory whose only number is the count of a process."""
    with (directory / f"bytecodes-{pid}").open("a+b") as file:
        file.truncate(_BYTES)
        return memoryview(mmap.mmap(file.fileno(), _BYTES)).cast("Q")


def count_bytecodes(directory: Path) -> None:
    """Make this process and its forks count their bytecodes."""
    # A follower that counts is too slow for a read lease, without which its reads take another path.
    lease_grants.GRACE_SECONDS = 60.0
    freshness.RELAYED_WAIT_SECONDS = 60.0
    # Counted commits are slow enough to get a batch each.
    announced_commits.PAUSE_SECONDS = binlog_server.READERS_SECONDS = 1.0
    serve = Poller.before_io_wait

    def counting(poller: Poller, timeout: float) -> None:
        counter = counter_of(directory, os.getpid())

        def step(_frame: FrameType, event: str, _argument: object) -> None:
            counter[0] += event == "opcode"

        def enter(frame: FrameType, _event: str, _argument: object) -> Callable[..., None] | None:
            if frame.f_code is serve.__code__:
                return None
            # Python 3.13 reports opcodes only if the frame already has its trace function.
            frame.f_trace, frame.f_trace_lines, frame.f_trace_opcodes = step, False, True
            return step

        sys.settrace(enter)
        try:
            serve(poller, timeout)
        finally:
            sys.settrace(None)

    Poller.before_io_wait = counting
