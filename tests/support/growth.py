"""These helpers count the bytecodes and the memory of some work, which unlike its time do not vary.

Both cover all threads of this process. Work inside one call of C, such as a regular expression or a copy,
takes no bytecodes, so a test that suspects it must also count memory.
"""

import contextlib
import functools
import gc
import sys
import tracemalloc
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from types import CodeType

FACTOR = 10
"""The larger input is this many times the smaller."""
_SLACK = 1.3
"""Longer numbers in the input, and a list's spare room, may add this much."""
_TOOL = sys.monitoring.PROFILER_ID


@dataclass(kw_only=True)
class Cost:
    """Some work has run so many bytecodes, and has held so many more bytes at its peak than at its start."""

    bytecodes: int = 0
    peak_bytes: int = 0


@contextlib.contextmanager
def counted(
    *, bytecodes: bool = True, memory: bool = True, in_file: Callable[[str], object] = bool
) -> Iterator[Cost]:
    """Count the cost of a block, which may await. Run the work once before, to fill the caches of patterns.

    Args:
        bytecodes: whether to count bytecodes, which makes the work some ten times as slow.
        memory: whether to count memory; together with bytecodes it makes the work a hundred times as slow.
        in_file: a function that says whether the bytecodes of a source file count.
    """
    cost, monitoring = Cost(), sys.monitoring
    in_file = functools.cache(in_file)

    def step(code: CodeType, _offset: int) -> object:
        if not in_file(code.co_filename):
            return monitoring.DISABLE
        cost.bytecodes += 1
        return None

    gc.collect(1)
    monitoring.use_tool_id(_TOOL, "growth")
    monitoring.register_callback(_TOOL, monitoring.events.INSTRUCTION, step)
    monitoring.restart_events()
    if memory:
        tracemalloc.start()
    try:
        monitoring.set_events(_TOOL, monitoring.events.INSTRUCTION if bytecodes else 0)
        yield cost
    finally:
        monitoring.set_events(_TOOL, 0)
        cost.peak_bytes = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
        monitoring.free_tool_id(_TOOL)


def assert_linear(small: Cost, large: Cost, *, spare_bytes: int = 1 << 16) -> None:
    """Fail if `FACTOR` times the input has taken more than about `FACTOR` times the bytecodes or memory."""
    assert large.bytecodes <= small.bytecodes * FACTOR * _SLACK, f"the bytecodes grow from {small} to {large}"
    assert large.peak_bytes <= small.peak_bytes * FACTOR * _SLACK + spare_bytes, (
        f"the memory grows from {small} to {large}"
    )
