"""The parse budget limits the parser to a share of a worker's time, and divides that among the users.

Parsing is paid afterwards, in processor time, so a busy machine does not make it dearer. A common reserve
pays first. What that lacks becomes the debt of the user who sent the query, and a user in debt gets nothing
parsed. Passing time repays all debts at the same rate, and then refills the reserve.
"""

from weakref import WeakValueDictionary

import trio

SHARE = 0.1
"""Parsing may take this part of the time."""
RESERVE_SECONDS = 0.5
"""This much parsing may come at once, as the several hundred queries of an application that starts do."""
_MIN_SLEEP_SECONDS = 0.001


class ParseBudget:
    """A budget knows for which of a worker's users the parser has time."""

    def __init__(self) -> None:
        self._reserve_seconds = RESERVE_SECONDS
        self._debts: dict[bytes, float] = {}
        self._repaid_at: float | None = None
        self._queues: WeakValueDictionary[bytes, trio.Lock] = WeakValueDictionary()

    def has_time(self, user: bytes) -> bool:
        """Return whether a user's query may be parsed now, without taking the turn of one that waits."""
        self._repay()
        return self._reserve_seconds > 0 or not (user in self._debts or self.queue(user).locked())

    def queue(self, user: bytes) -> trio.Lock:
        """Return the lock at which those queries of a user line up that cannot run unparsed."""
        return self._queues.setdefault(user, trio.Lock())

    async def wait(self, user: bytes) -> None:
        """Wait until a user has no debt."""
        self._repay()
        while user in self._debts:
            await trio.sleep(max(self._debts[user] / SHARE, _MIN_SLEEP_SECONDS))
            self._repay()

    def charge(self, user: bytes, seconds: float) -> None:
        """Pay for the processor time that parsing a user's query has taken."""
        self._repay()
        if seconds > self._reserve_seconds:
            self._debts[user] = self._debts.get(user, 0.0) + seconds - self._reserve_seconds
        self._reserve_seconds = max(0.0, self._reserve_seconds - seconds)

    def _repay(self) -> None:
        now, debts = trio.current_time(), self._debts
        earned = 0.0 if self._repaid_at is None else (now - self._repaid_at) * SHARE
        self._repaid_at = now
        # The smallest debt comes first, so that the others get what it leaves of its part.
        users = sorted(debts, key=debts.__getitem__)
        for number, user in enumerate(users):
            paid = min(debts[user], earned / (len(users) - number))
            earned -= paid
            debts[user] -= paid
            if not debts[user]:
                del debts[user]
        self._reserve_seconds = min(RESERVE_SECONDS, self._reserve_seconds + earned)
