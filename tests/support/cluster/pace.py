"""Clients in the background rest between their statements, except while a test needs their load."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from tests.support.seeds import CHAOS

REST_SECONDS = 0.0 if CHAOS else 0.1


class Pace:
    """A pace is shared by the client threads of one cluster: flat out, they would starve all other tests."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._hurries = 0
        self._resting = 0
        self._turns = 0

    def rest(self) -> None:
        """Block a client's thread between two statements, unless the clients are hurried."""
        with self._changed:
            self._turns += 1
            if self._hurries:
                self._changed.notify_all()
                return
            self._resting += 1
            self._changed.wait_for(lambda: self._hurries, REST_SECONDS)
            self._resting -= 1

    @contextmanager
    def hurried(self) -> Iterator[None]:
        """Let the clients run flat out during the block, which begins once those that rested are busy."""
        with self._changed:
            self._hurries += 1
            wanted = self._turns + 2 * self._resting
            self._changed.notify_all()
            # The timeout is for a cluster that serves nobody; the clients' statements are under way then.
            self._changed.wait_for(lambda: self._turns >= wanted, REST_SECONDS)
        try:
            yield
        finally:
            with self._changed:
                self._hurries -= 1
