"""This module computes when MariaDB closes a connection that is idle or has stalled. It does no I/O."""

from collections.abc import Mapping

import msgspec

WAIT_TIMEOUT = 28800
"""MariaDB's default `wait_timeout` applies until a server has reported its value."""
TIMEOUT_VARIABLES = (
    *("wait_timeout", "idle_transaction_timeout"),
    *("idle_readonly_transaction_timeout", "idle_write_transaction_timeout"),
    *("net_read_timeout", "net_write_timeout"),
)


class Timeouts(msgspec.Struct, frozen=True):
    """A session has these timeouts, in seconds. A transaction timeout of 0 is disabled.

    Attributes:
        session: wait_timeout, which starts as interactive_timeout for an interactive client.
        transaction: idle_transaction_timeout.
        reading: idle_readonly_transaction_timeout.
        writing: idle_write_transaction_timeout.
        net_read: net_read_timeout; 0 until the server has reported it.
        net_write: net_write_timeout; 0 until then too.
    """

    session: int = WAIT_TIMEOUT
    transaction: int = 0
    reading: int = 0
    writing: int = 0
    net_read: int = 0
    net_write: int = 0

    @classmethod
    def of(cls, variables: Mapping[bytes, bytes]) -> Timeouts:
        """Read the timeouts from the variables that a server has reported."""
        session, *others = TIMEOUT_VARIABLES
        return cls(
            int(variables.get(session.encode(), WAIT_TIMEOUT)),
            *(int(variables.get(name.encode(), 0)) for name in others),
        )

    def limits(self, *, in_transaction: bool) -> tuple[int, int]:
        """Return the shortest and the longest idle timeout that may apply now.

        They differ if it matters whether the open transaction has written, which only its server knows.
        """
        if not in_transaction:
            return self.session, self.session
        either = self.transaction or self.session
        reading, writing = self.reading or either, self.writing or either
        return min(reading, writing), max(reading, writing)

    def next_after(self, idle_seconds: float) -> float:
        """Return the shortest of the four idle timeouts that exceeds `idle_seconds`, or else the longest."""
        times = sorted({self.session, self.transaction, self.reading, self.writing} - {0})
        return next((time for time in times if time > idle_seconds), times[-1])
