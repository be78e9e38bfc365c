"""A process counts the turns of its event loop in a file in memory, which another process reads.

The file has the count in its first 8 bytes. A process that is ended for hanging may append its stack.
"""

import os
import signal
from contextlib import suppress
from pathlib import Path

from wolfscale.host.system_calls import memfd_create

STACK_SIGNAL = signal.SIGUSR2
"""At this signal a process writes its stack and exits. SIGABRT would leave its secrets in a core dump."""
OF_SERVICE, OF_CHILD = "wolfscale-heartbeat", "wolfscale-child-heartbeat"
_COUNT_BYTES = 8
_STACK_BYTES = 1 << 20


class Heartbeat:
    """A heartbeat owns a descriptor of the file."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor

    @classmethod
    def create(cls, name: str) -> Heartbeat:
        """Return a new heartbeat whose count is 0."""
        descriptor = memfd_create(name)
        os.write(descriptor, bytes(_COUNT_BYTES))
        return cls(descriptor)

    @classmethod
    def of_service(cls, pid: int) -> Heartbeat | None:
        """Return the heartbeat of a node or a standalone proxy, or None if the process shows none."""
        with suppress(OSError):
            for link in Path(f"/proc/{pid}/fd").iterdir():
                with suppress(FileNotFoundError):
                    if os.readlink(link) == f"/memfd:{OF_SERVICE} (deleted)":
                        return cls(os.open(link, os.O_RDONLY))
        return None

    def count(self) -> int:
        """Return the number of beats, which is 0 while the process's event loop does not run."""
        return int.from_bytes(os.pread(self.descriptor, _COUNT_BYTES, 0))

    def publish(self, count: int) -> None:
        """Set the number of beats."""
        os.pwrite(self.descriptor, count.to_bytes(_COUNT_BYTES), 0)

    def stack(self) -> str:
        """Return the stacks of the process's threads, or "" if it has written none."""
        return os.pread(self.descriptor, _STACK_BYTES, _COUNT_BYTES).decode(errors="replace").strip()

    def close(self) -> None:
        """Close the descriptor."""
        os.close(self.descriptor)
