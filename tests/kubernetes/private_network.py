"""The tests run in a network namespace without a way out, so that a pod's former address reaches nobody."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def private_network() -> Iterator[None]:
    """Move this thread, and the threads and processes that it starts, into a new network namespace."""
    with open("/proc/thread-self/ns/net", "rb") as original:
        os.unshare(os.CLONE_NEWNET)
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            os.setns(original, os.CLONE_NEWNET)
