"""A proxy that stops ends each session where its application notices that least.

The protocol does not show where an application's request ends: it may have many transactions, with pauses
between them. But a client disconnects after its request, or a pool checks the connection before the next one.
"""

import re

from wolfscale.mysql.constants import Command
from wolfscale.proxy.cluster.limits import DRAIN_SECONDS

MIN_REQUEST_SECONDS = 0.5
POLL_SECONDS = 0.05
"""The remaining sessions are polled this often."""
INTERRUPT_SECONDS = 6.0
"""After the drain, a statement has this long to be interrupted or to commit."""
END_SECONDS = INTERRUPT_SECONDS + 2
"""This long after the drain, each client has had its last response."""
_PING, _RESET = bytes((Command.PING,)), bytes((Command.RESET_CONNECTION,))
_TEST_QUERY = re.compile(rb"\x03(?:/\* ping \*/ ?)?SELECT 1;?", re.IGNORECASE)


def request_seconds(drain_seconds: float) -> float:
    """Return how long sessions go on as usual in a drain of this length; the rest is for transactions."""
    return max(MIN_REQUEST_SECONDS, (drain_seconds - DRAIN_SECONDS) / 2)


def is_pool_check(command: bytes, *, age: float, elapsed: float) -> bool:
    """Return whether a command is taken for a pool's check, whose failure makes the pool connect again.

    Args:
        command: the payload of a command outside a transaction.
        age: the time since the session's login, as a share of `request_seconds`.
        elapsed: the time for which the session has been draining, as such a share.
    """
    if command == _RESET:
        # Some pools reset a connection at its return, and pass an error on. Their ping must come first.
        return elapsed >= 1 / 2
    # A client that checks a connection that it has just opened does not try another.
    return age >= 1 / 4 and (command == _PING or _TEST_QUERY.fullmatch(command) is not None)
