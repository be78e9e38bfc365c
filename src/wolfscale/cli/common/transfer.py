"""A backup, a restore or an import reports its progress on standard error."""

import sys
import time
from collections.abc import Iterable
from typing import Final, Self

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


def shown_duration(seconds: float) -> str:
    """Format a duration in seconds, minutes, or hours and minutes."""
    if seconds < 120:
        return f"{max(1, seconds):.0f} s"
    hours, minutes = divmod(round(seconds / 60), 60)
    return f"{hours} h {minutes} min" if hours else f"{minutes} min"


def printable(text: str) -> str:
    """Escape the characters of a name or key that would control the terminal."""
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)


def headed(heading: str, lines: Iterable[str]) -> str:
    """Return an error's message that lists lines under a heading."""
    return "\n  ".join([heading, *map(printable, lines)])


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
        self.show(f"{self._what} {shown_size(count)} in {time.monotonic() - self._began:.0f} s{more}")

    def show(self, line: str) -> None:
        """Make any text the progress line, unless that was updated too recently."""
        now = time.monotonic()
        if now - self._reported_at < self._pause:
            return
        self._reported_at = now
        if self._on_terminal:
            print(f"\r{line:<70}", end="", file=sys.stderr, flush=True)
            self._open = True
        else:
            print(line, file=sys.stderr, flush=True)

    def tell_share(self, count: int, total: int) -> None:
        """Report as `tell` does, with the time that the rest of a total would take; 0 is no total."""
        left = (time.monotonic() - self._began) * (total - count) / count if 0 < count < total else 0
        self.tell(count, f", {100 * count // total}%, about {shown_duration(left)} left" if left else "")

    def end(self) -> None:
        """Finish the progress line, so that later output starts on a new line."""
        if self._open:
            print(file=sys.stderr, flush=True)
            self._open = False


class Steps:
    """This context names the steps of a restore, and shows the progress of each."""

    def __init__(self) -> None:
        self._progress = Progress("read")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._progress.end()

    def step(self, what: str) -> None:
        """Name the step that begins."""
        self._progress.end()
        self._progress = Progress("read")
        print(what, file=sys.stderr, flush=True)

    def progress(self, done: int, total: int) -> None:
        """Show how many bytes of the step are done; a total of 0 is unknown."""
        self._progress.tell_share(done, total)
