"""A proxy worker raises its scheduling priority above that of MariaDB's threads.

The kernel shares CPU time by thread. A worker is one thread for all clients, whereas MariaDB has one thread
for each client. At equal priority the worker would get the share of a single client, and would be preempted
by each thread that it wakes.
"""

import os
from contextlib import suppress

NICE = -10


def raise_priority() -> None:
    """Set this thread's niceness to `NICE`, unless the administrator has chosen a value or forbids it.

    The change requires root, CAP_SYS_NICE, or a suitable limit (systemd's `LimitNICE=`, `ulimit -e 30`).
    """
    with suppress(OSError):
        if os.getpriority(os.PRIO_PROCESS, 0) == 0:
            os.setpriority(os.PRIO_PROCESS, 0, NICE)
