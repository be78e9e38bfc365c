"""While the cluster's secret changes, a node notes which clients still send a token of the previous one."""

import hmac
import time
from collections.abc import Callable, Iterable
from typing import Final

NAMED_SECONDS: Final = 3600.0
"""A client is named for this long after its last request with such a token."""
_KEPT: Final = 10


class PreviousTokens:
    """This class knows the previous secret's tokens, and the addresses that have last sent one.

    Args:
        values: the tokens.
        clock: a monotonic clock in seconds.
    """

    def __init__(self, values: Iterable[str] = (), clock: Callable[[], float] = time.monotonic) -> None:
        self._values = [value.encode() for value in values]
        self._clock = clock
        self._used_at: dict[str, float] = {}

    def note(self, token: str, address: str) -> None:
        """Note that a client has sent a token, whether or not it is one of these."""
        if any(hmac.compare_digest(token.encode(), value) for value in self._values):
            self._used_at.pop(address, None)
            self._used_at[address] = self._clock()
            if len(self._used_at) > _KEPT:
                del self._used_at[next(iter(self._used_at))]

    def clients(self) -> list[str]:
        """Return the addresses that have lately sent one of these tokens."""
        return sorted(address for address, at in self._used_at.items() if self._clock() - at < NAMED_SECONDS)
