"""This program triggers systemd's watchdog when its parent, a node or a standalone proxy, hangs.

`WatchdogSec=` would count wall time, and so end a service that was frozen or whose machine was paused
(systemd's issue 38517). The program imports little, since it runs as long as its parent.
"""

import os
import socket
import sys

from wolfscale.host.hangs import SERVICE_SECONDS, hangs
from wolfscale.host.heartbeat import Heartbeat


def main() -> None:
    """Watch the parent; the arguments are its heartbeat's descriptor and the address of systemd's socket."""
    heartbeat, address = Heartbeat(int(sys.argv[1])), sys.argv[2]
    if address.startswith("@"):  # the abstract namespace, see sd_notify(3)
        address = f"\0{address[1:]}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        while True:
            if hangs(os.getppid(), heartbeat, SERVICE_SECONDS):
                manager.sendto(b"WATCHDOG=trigger", address)


if __name__ == "__main__":
    main()
