"""A worker goes ahead of MariaDB's threads where the processors are short.

The kernel shares them by thread. A worker is one thread for all clients, beside one of MariaDB for each: it
would get the share of a single client, and lose the processor to each thread that it sends a statement to.
"""

import os

from wolfscale.beat import sleep_a_beat
from wolfscale.proxy.statistics import Statistics

NICE = -10
RELAYING_NICE = -6
"""While its own clients ask nothing. Other nodes' sessions share a link: where the worker does not run for
each answer at once, several go in one message."""
LOOK_SECONDS = 0.25


async def stay_ahead(statistics: Statistics) -> None:
    """Keep this thread's priority raised, as long as that is allowed and the administrator has chosen none.

    It takes root, CAP_SYS_NICE, or a limit that allows it (`LimitNICE=` of systemd, `ulimit -e 30`).

    Args:
        statistics: the worker's.
    """
    nice, seen = 0, -1
    while True:
        statements = statistics.local_statements + statistics.leader_statements
        wanted = RELAYING_NICE if statements == seen else NICE
        if wanted != nice and not _change(nice, wanted):
            return
        nice, seen = wanted, statements
        await sleep_a_beat(LOOK_SECONDS)


def _change(nice: int, wanted: int) -> bool:
    """Change this thread's niceness, unless it has another one than it was given here; whether it has."""
    try:
        if os.getpriority(os.PRIO_PROCESS, 0) != nice:
            return False
        os.setpriority(os.PRIO_PROCESS, 0, wanted)
    except OSError:
        return False
    return True
