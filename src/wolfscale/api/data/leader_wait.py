"""A request waits for a leader for a limited time, which does not include the time for which it has run."""

from collections.abc import Iterator
from contextlib import contextmanager

import trio


class LeaderWait:
    """This deadline spans all attempts of one request.

    Attributes:
        until: the deadline, on trio's clock.
    """

    def __init__(self, seconds: float) -> None:
        self.until = trio.current_time() + seconds

    @property
    def is_over(self) -> bool:
        """Return whether the deadline has passed."""
        return trio.current_time() > self.until

    @contextmanager
    def suspended(self) -> Iterator[None]:
        """Enclose an attempt on a server, and move the deadline by the time that it takes."""
        began = trio.current_time()
        try:
            yield
        finally:
            self.until += trio.current_time() - began
