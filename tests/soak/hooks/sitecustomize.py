"""Each Python process of a soak's node loads this, and then syncs and looks names up as slowly as it is told.

A file in the node's directory switches each delay on. The members' names are their addresses in hexadecimal.
So other processes resolve them too (inet_aton(3)), and no name server is ever asked.
"""

import os
import socket
import time
from pathlib import Path

SYNC_SECONDS = 0.3
LOOKUP_SECONDS = 5.0
_DIRECTORY = Path(os.environ["SOAK_NODE_DIRECTORY"])
_getaddrinfo = socket.getaddrinfo


def _delayed(sync):
    def sync_late(descriptor):
        if (_DIRECTORY / "slow disk").exists():
            time.sleep(SYNC_SECONDS)
        while (_DIRECTORY / "hung disk").exists():
            time.sleep(0.05)
        sync(descriptor)

    return sync_late


def _look_up(host, port, family=0, type=0, proto=0, flags=0):
    if host and os.fsdecode(host).startswith("0x"):
        if flags & socket.AI_NUMERICHOST:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        if (_DIRECTORY / "slow lookups").exists():
            time.sleep(LOOKUP_SECONDS)
    return _getaddrinfo(host, port, family, type, proto, flags)


os.fsync, os.fdatasync, socket.getaddrinfo = _delayed(os.fsync), _delayed(os.fdatasync), _look_up
