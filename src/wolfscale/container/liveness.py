"""The chart's liveness probe waits until the node's event loop turns, and ends a node that hangs.

It asks nothing of MariaDB or the cluster, so a start, a recovery or a clone passes however long it takes.
"""

import json
import os
import signal
import sys
from contextlib import closing, suppress
from pathlib import Path

from wolfscale.container.health import ADDRESS_FILE
from wolfscale.host.hangs import SERVICE_SECONDS, hangs
from wolfscale.host.heartbeat import STACK_SIGNAL, Heartbeat

EXIT_HANGS = 3
"""The chart takes only this exit code for a failure, and not those of a probe that cannot run."""


def probe(address_file: Path = ADDRESS_FILE) -> int:
    """Have a node that hangs log its stack and exit, and return the probe's exit code."""
    try:
        pid = json.loads(address_file.read_text())["pid"]
    except OSError, ValueError, KeyError:
        return 0
    if (heartbeat := Heartbeat.of_service(pid)) is None:
        return 0
    with closing(heartbeat):
        if not hangs(pid, heartbeat, SERVICE_SECONDS):
            return 0
    print("the node does not respond; its log has the stack", flush=True)
    with suppress(ProcessLookupError):
        os.kill(pid, STACK_SIGNAL)
        os.kill(pid, signal.SIGCONT)
    return EXIT_HANGS


if __name__ == "__main__":
    sys.exit(probe())
