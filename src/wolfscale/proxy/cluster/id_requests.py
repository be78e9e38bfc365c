"""A worker fetches ids from its node in batches: one request at a time, for all sessions that wait.

No id is fetched ahead of need, so a session that asks after another has got its id gets a greater one.
"""

from collections import deque
from collections.abc import Awaitable, Callable

import trio

from wolfscale.proxy.errors import ControlLost

MAX_IDS = 4096
"""One request asks for at most this many ids."""


class _Wanted:
    """A waiting session is woken when its ids have arrived, or when it must send the next request."""

    __slots__ = ("count", "response", "woken")

    def __init__(self, count: int) -> None:
        self.count = count
        self.response: list[int] | ControlLost | None = None
        self.woken = trio.Event()


class IdRequests:
    """This object batches the sessions' requests for ids.

    Args:
        ask: a function that gets a number of ascending ids from the node, or raises `ControlLost`.
    """

    def __init__(self, ask: Callable[[int], Awaitable[list[int]]]) -> None:
        self._ask = ask
        self._waiting: deque[_Wanted] = deque()
        self._asking = False

    async def take(self, count: int) -> list[int]:
        """Return `count` new ids in ascending order; `count` is between 1 and `MAX_IDS`.

        Raises:
            ControlLost: no ids are available now; the message says why.
        """
        wanted = _Wanted(count)
        self._waiting.append(wanted)
        try:
            while wanted.response is None:
                if self._asking:
                    await wanted.woken.wait()
                    wanted.woken = trio.Event()
                else:
                    await self._ask_for_those_who_wait()
        finally:
            if wanted in self._waiting:
                self._waiting.remove(wanted)
            self._wake_next()
        if isinstance(wanted.response, ControlLost):
            raise ControlLost(str(wanted.response)) from wanted.response
        return wanted.response

    async def _ask_for_those_who_wait(self) -> None:
        """Send one request for the waiting sessions. If it is cancelled, the others wait for the next one."""
        asked: list[_Wanted] = []
        total = 0
        for wanted in self._waiting:
            if asked and total + wanted.count > MAX_IDS:
                break
            asked.append(wanted)
            total += wanted.count
        self._asking = True
        try:
            ids = await self._ask(total)
        except ControlLost as error:
            for wanted in asked:
                wanted.response = error
        else:
            start = 0
            for wanted in asked:
                wanted.response = ids[start : start + wanted.count]
                start += wanted.count
        finally:
            self._asking = False
            for wanted in asked:
                if wanted.response is not None and wanted in self._waiting:
                    self._waiting.remove(wanted)
                    wanted.woken.set()

    def _wake_next(self) -> None:
        if self._waiting and not self._asking:
            self._waiting[0].woken.set()
