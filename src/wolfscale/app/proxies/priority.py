"""A worker raises its priority above that of MariaDB's threads.

The kernel shares processors by thread. A worker is one thread for all clients, beside one of MariaDB for
each: it would get the share of a single client, and lose the processor to each thread that it wakes.
"""

import os
from contextlib import suppress

NICE = -10


def raise_priority() -> None:
    """Set this thread's niceness to `NICE`, unless the administrator has chosen one or does not allow it.

    It takes root, CAP_SYS_NICE, or a limit that allows it (`LimitNICE=` of systemd, `ulimit -e 30`).
    """
    with suppress(OSError):
        if os.getpriority(os.PRIO_PROCESS, 0) == 0:
            os.setpriority(os.PRIO_PROCESS, 0, NICE)
