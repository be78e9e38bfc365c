"""A node and its proxy workers raise their scheduling priority above that of MariaDB's threads.

The kernel shares CPU time by thread. A worker is one thread for all clients, whereas MariaDB has one thread
for each client. At equal priority the worker would get the share of a single client, and would be preempted
by each thread that it wakes. The same holds for the node's loop and its log's writer, which all commits pass.
"""

import os
from contextlib import suppress

NICE = -10


def raise_priority(*, is_inherited: bool = True) -> None:
    """Set this thread's niceness to `NICE`, unless the administrator has chosen a value or forbids it.

    The change requires root, CAP_SYS_NICE, or a suitable limit (systemd's `LimitNICE=`, `ulimit -e 30`).

    Args:
        is_inherited: whether the threads and processes that this thread starts get the priority too.
    """
    with suppress(OSError):
        if os.getpriority(os.PRIO_PROCESS, 0) == 0:
            if not is_inherited:
                policy = os.sched_getscheduler(0) | os.SCHED_RESET_ON_FORK
                os.sched_setscheduler(0, policy, os.sched_getparam(0))
            os.setpriority(os.PRIO_PROCESS, 0, NICE)
