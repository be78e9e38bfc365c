"""A backup, a restore or an import reports its progress on standard error."""

import sys
import time
from typing import Final

_SECONDS_ON_TERMINAL: Final = 0.5
_SECONDS_IN_LOG: Final = 30.0
_UNITS: Final = ("KiB", "MiB", "GiB", "TiB")


def shown_size(count: int) -> str:
    """Format a number of bytes in KiB, MiB, GiB or TiB."""
    size, unit = count / 1024, _UNITS[0]
    for unit in _UNITS:
        if size < 1000 or unit == _UNITS[-1]:
            break
        size /= 1024
    return f"{size:.1f} {unit}"


class Progress:
    """A progress line is redrawn in place on a terminal, and printed at longer intervals anywhere else.

    Args:
        what: the words at the start of the line.
    """

    def __init__(self, what: str) -> None:
        self._what = what
        self._on_terminal = sys.stderr.isatty()
        self._pause = _SECONDS_ON_TERMINAL if self._on_terminal else _SECONDS_IN_LOG
        self._began = self._reported_at = time.monotonic()
        self._open = False

    def tell(self, count: int, more: str = "") -> None:
        """Report that `count` bytes are done, unless the progress line was updated too recently."""
        now = time.monotonic()
        if now - self._reported_at < self._pause:
            return
        self._reported_at = now
        line = f"{self._what} {shown_size(count)} in {now - self._began:.0f} s{more}"
        if self._on_terminal:
            print(f"\r{line:<70}", end="", file=sys.stderr, flush=True)
            self._open = True
        else:
            print(line, file=sys.stderr, flush=True)

    def end(self) -> None:
        """Finish the progress line, so that later output starts on a new line."""
        if self._open:
            print(file=sys.stderr, flush=True)
            self._open = False
