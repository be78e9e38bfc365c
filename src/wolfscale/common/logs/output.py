"""A thread writes the log's lines, so that a full pipe or a hung disk stops nothing else."""

import logging
import os
import select
import threading
import time
from collections import deque
from collections.abc import Callable

MAX_QUEUED_BYTES = 4 << 20
"""Further lines are dropped while this many bytes wait for the output."""
WAIT_SECONDS = 0.003
"""A caller waits this long for its line, so that a kill right afterwards does not lose the line.

It does not wait at all if earlier lines are queued, or if the previous write took longer.
"""
FLUSH_SECONDS = 5.0
"""A process that ends gives up on its queued lines when one write has taken this long."""


class LogOutput(logging.Handler):
    """This handler writes lines in order, and reports dropped lines at the place where they are missing.

    Args:
        descriptor: the output. A file object would not do: Python needs its lock to exit.
        report: returns the record that reports a number of dropped lines.
    """

    def __init__(self, descriptor: int, report: Callable[[int], logging.LogRecord]) -> None:
        super().__init__()
        self._descriptor = descriptor
        self._report = report
        self._changed = threading.Condition()
        self._queue: deque[bytes | int] = deque()
        """The queue holds lines, and the numbers of lines that were dropped between them."""
        self._queued_bytes = 0
        self._writing_since: float | None = None
        self._is_quick = True
        self._is_within_line = False
        self._is_closed = False
        threading.Thread(target=self._run, name="log output", daemon=True).start()

    def emit(self, record: logging.LogRecord) -> None:
        """Queue a record's line, or count it as dropped."""
        try:
            line = self._line(record)
        except Exception:
            self.handleError(record)
            return
        with self._changed:
            waits = self._is_quick and self._is_idle()
            if self._queued_bytes < MAX_QUEUED_BYTES:
                self._queue.append(line)
                self._queued_bytes += len(line)
            elif isinstance(last := self._queue[-1], int):
                self._queue[-1] = last + 1
            else:
                self._queue.append(1)
            self._changed.notify_all()
            if waits:
                self._changed.wait_for(self._is_idle, WAIT_SECONDS)

    def flush(self) -> None:
        """Block until all lines are written or the output hangs; `logging` calls this when Python exits."""
        with self._changed:
            while not (self._is_idle() or self._is_closed):
                taken = time.monotonic() - self._writing_since if self._writing_since is not None else 0
                if taken >= FLUSH_SECONDS:
                    return
                self._changed.wait(FLUSH_SECONDS - taken)

    def close(self) -> None:
        """Write the queued lines, and end the thread."""
        self.flush()
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
        super().close()

    def _is_idle(self) -> bool:
        return not self._queue and self._writing_since is None

    def _line(self, record: logging.LogRecord) -> bytes:
        return f"{self.format(record)}\n".encode(errors="backslashreplace")

    def _run(self) -> None:
        dropped = 0
        while True:
            with self._changed:
                self._writing_since = None
                self._changed.notify_all()
                self._changed.wait_for(lambda: self._queue or self._is_closed)
                if self._is_closed:
                    return
                item = self._queue.popleft()
                began = self._writing_since = time.monotonic()
                if isinstance(item, int):
                    dropped += item
                else:
                    self._queued_bytes -= len(item)
            if dropped and self._write(self._line(self._report(dropped))):
                dropped = 0
            if isinstance(item, bytes) and not self._write(item):
                dropped += 1
            self._is_quick = time.monotonic() - began < WAIT_SECONDS

    def _write(self, line: bytes) -> bool:
        """Write one line by itself, since other processes share the output; return False if that fails."""
        rest = b"\n" + line if self._is_within_line else line
        while rest:
            try:
                rest = rest[os.write(self._descriptor, rest) :]
                self._is_within_line = bool(rest)
            except BlockingIOError:
                select.select([], [self._descriptor], [])
            except OSError:
                return False
        return True
