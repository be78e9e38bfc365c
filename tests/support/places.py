"""Where tests keep the files of the servers that they start."""

import os
import re
import shutil
from pathlib import Path

MEMORY = "/dev/shm"
ROOMY_BYTES = 12 << 30


def roomy_place() -> str:
    """In memory, where the machine has much of it: a disk takes longer to sync than a server to start.

    Its path is short enough for sockets. What is about a disk makes one of its own, see `LoopDisk`.
    """
    if not os.access(MEMORY, os.W_OK) or shutil.disk_usage(MEMORY).free < ROOMY_BYTES:
        return "/tmp"
    available = re.search(r"MemAvailable:\s+(\d+) kB", Path("/proc/meminfo").read_text(encoding="ascii"))
    return MEMORY if available is not None and int(available[1]) << 10 >= ROOMY_BYTES else "/tmp"
