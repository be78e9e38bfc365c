"""A node's output reaches its log through a pipe, whose reader can hang as a journal does."""

import os
import select
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path


class Output:
    """An output serves all the processes that a node has during a run.

    Attributes:
        pipe: The node writes here.
    """

    def __init__(self, log_path: Path) -> None:
        with log_path.open("ab") as log:
            self._reader = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=log)
        self.pipe = self._reader.stdin

    @contextmanager
    def blocked(self) -> Iterator[None]:
        """Keep the pipe full during the block."""
        self._reader.send_signal(signal.SIGSTOP)
        os.waitpid(self._reader.pid, os.WUNTRACED)
        # Opening the pipe anew leaves the node's end blocking.
        filler = os.open(f"/proc/self/fd/{self.pipe.fileno()}", os.O_WRONLY | os.O_NONBLOCK)
        try:
            with suppress(BlockingIOError):
                while True:
                    os.write(filler, b"\n".rjust(select.PIPE_BUF))
            yield
        finally:
            os.close(filler)
            self._reader.send_signal(signal.SIGCONT)

    def close(self) -> None:
        """End the reader; the node has ended."""
        with self._reader:
            self._reader.kill()
