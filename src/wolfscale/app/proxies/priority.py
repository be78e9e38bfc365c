"""A worker goes ahead of MariaDB's threads where the processors are short.

The kernel shares them by thread. A worker is one thread for all clients, beside one of MariaDB for each: it
would get the share of a single client, and lose the processor to each thread that it sends a statement to.
"""

import os
from contextlib import suppress

NICE = -10


def go_ahead() -> None:
    """Raise the calling thread's priority, where that is allowed and the administrator has chosen none.

    It takes root, CAP_SYS_NICE, or a limit that allows it (`LimitNICE=` of systemd, `ulimit -e 30`).
    """
    with suppress(OSError):
        if os.getpriority(os.PRIO_PROCESS, 0) == 0:
            os.setpriority(os.PRIO_PROCESS, 0, NICE)
