"""The SQL thread runs without the limits that a client's session can lift for itself.

The binary log does not record these variables, and a replica must not refuse what the primary has committed.
The global values stay as they are, since clients' sessions begin with them. Worker threads keep the global
values too: they apply neither DDL nor rows of MEMORY tables, and the SQL thread retries what fails on them.
"""

import functools
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from wolfscale.host.resources import machine_memory_bytes

_OVERCOMMIT: Final = Path("/proc/sys/vm/overcommit_memory")
_NEVER_OVERCOMMIT: Final = "2"
_SHARE_WITHOUT_OVERCOMMIT: Final = 64
_ANALYZE: Final = re.compile(
    rb"(?>(?:\s|/\*M?!\d*|/\*.*?\*/|(?:#|--\s)[^\n]*)*)(?:SET\s+STATEMENT\s(?>.*?\bFOR\s+))?ANALYZE\b",
    re.IGNORECASE | re.DOTALL,
)


@functools.cache
def memory_table_bytes() -> int:
    """Return the size up to which a MEMORY table may grow on a replica, usually the machine's memory.

    The limit cannot be infinite, because MariaDB allocates a sixteenth of it for a table's first row
    (`init_block` in storage/heap/hp_create.c). That costs only address space, unless the kernel counts all
    allocated memory as used.
    """
    memory = machine_memory_bytes()
    with suppress(OSError):
        if _OVERCOMMIT.read_text(encoding="ascii").strip() == _NEVER_OVERCOMMIT:
            return memory // _SHARE_WITHOUT_OVERCOMMIT
    return memory


def lift_limits(*, analyzes: bool = False) -> str:
    """Return the SET statement after which a session accepts whatever a session on the primary could do.

    Args:
        analyzes: whether the session is to run ANALYZE TABLE, and so keeps the global `max_heap_table_size`.
            Engine-independent statistics take that much memory for each column before they use a file
            (`Count_distinct_field` in sql/sql_statistics.cc). Otherwise they are bounded by sampling.
    """
    size = f"CAST(GREATEST(@@max_heap_table_size, {memory_table_bytes()}) AS UNSIGNED)"
    heap = "" if analyzes else f"max_heap_table_size={size}, analyze_sample_percentage=0, "
    return (
        f"SET SESSION {heap}max_session_mem_used={(1 << 63) - 1}, innodb_strict_mode=OFF, "
        "standard_compliant_cte=OFF /*M!110502 , max_tmp_session_space_usage=0 */"
    )


def is_analyze(sql: bytes) -> bool:
    """Return whether a logged statement is ANALYZE TABLE."""
    return _ANALYZE.match(sql) is not None
