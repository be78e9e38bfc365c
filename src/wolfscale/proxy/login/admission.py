"""Concurrent logins are limited in total and per address, so half-open connections lock nobody out."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio


class _Address:
    """This record counts one client address's half-open connections and login slots."""

    __slots__ = ("half_open", "turns")

    def __init__(self, at_once: int) -> None:
        self.half_open = 0
        self.turns = trio.Semaphore(at_once)


class Admission:
    """Admission control gives login slots to connections that are not logged in yet.

    Each slot costs a connection to MariaDB. An address that holds half of the slots waits for its own logins
    to end, and an address with three quarters of `max_sessions` not logged in is turned away. So an address
    that floods the proxy leaves capacity for the others, and an address whose clients all reconnect after a
    failure has them logged in one after the other.
    """

    def __init__(self, *, max_sessions: int, max_logins: int) -> None:
        """Set the limits on connections that are not logged in.

        Args:
            max_sessions: the maximum number of connections, logged in or not.
            max_logins: the maximum number of concurrent logins.
        """
        self._half_open_of_one = max_sessions - max_sessions // 4
        self._at_once_of_one = max(1, max_logins // 2)
        self._turns = trio.Semaphore(max_logins)
        self._addresses: dict[str, _Address] = {}

    def arrive(self, address: str) -> bool:
        """Count a newly accepted connection; return false if its address has too many half-open ones.

        `leave` must be called for every connection that was admitted.
        """
        entry = self._addresses.get(address)
        if entry is None:
            entry = self._addresses[address] = _Address(self._at_once_of_one)
        elif entry.half_open >= self._half_open_of_one:
            return False
        entry.half_open += 1
        return True

    @asynccontextmanager
    async def turn(self, address: str) -> AsyncIterator[None]:
        """Wait for a login slot, and hold it during the block."""
        taken: list[trio.Semaphore] = []
        try:
            for slots in (self._addresses[address].turns, self._turns):
                try:
                    slots.acquire_nowait()  # unlike `acquire`, this does not yield to trio's loop
                except trio.WouldBlock:
                    await slots.acquire()
                taken.append(slots)
            yield
        finally:
            for slots in taken:
                slots.release()

    def leave(self, address: str) -> None:
        """Stop counting a connection that has logged in or is gone."""
        entry = self._addresses[address]
        entry.half_open -= 1
        if not entry.half_open:
            # No connection from this address holds or awaits a slot.
            del self._addresses[address]
