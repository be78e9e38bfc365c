"""The time-outs after which MariaDB ends an idle connection (pure)."""

from collections.abc import Mapping

import msgspec

WAIT_TIMEOUT = 28800
"""MariaDB's own default of wait_timeout, where a server has not told it."""
TIMEOUT_VARIABLES = (
    *("wait_timeout", "idle_transaction_timeout"),
    *("idle_readonly_transaction_timeout", "idle_write_transaction_timeout"),
)


class Timeouts(msgspec.Struct, frozen=True):
    """A session's, in seconds; 0 for none of the three about transactions.

    Attributes:
        session: wait_timeout; a session that logs in as interactive begins with interactive_timeout in it.
        transaction: idle_transaction_timeout.
        reading: idle_readonly_transaction_timeout.
        writing: idle_write_transaction_timeout.
    """

    session: int = WAIT_TIMEOUT
    transaction: int = 0
    reading: int = 0
    writing: int = 0

    @classmethod
    def of(cls, variables: Mapping[bytes, bytes]) -> "Timeouts":
        """From what a server has told."""
        session, *others = TIMEOUT_VARIABLES
        return cls(
            int(variables.get(session.encode(), WAIT_TIMEOUT)),
            *(int(variables.get(name.encode(), 0)) for name in others),
        )

    def limits(self, *, in_transaction: bool) -> tuple[int, int]:
        """The least and the most that may hold now.

        They differ where it counts whether the open transaction has written, which only its server knows.
        """
        if not in_transaction:
            return self.session, self.session
        either = self.transaction or self.session
        reading, writing = self.reading or either, self.writing or either
        return min(reading, writing), max(reading, writing)

    def next_after(self, idle_seconds: float) -> float:
        """The first of all of them that is longer than this, whatever is open; the last if none is."""
        times = sorted({self.session, self.transaction, self.reading, self.writing} - {0})
        return next((time for time in times if time > idle_seconds), times[-1])
