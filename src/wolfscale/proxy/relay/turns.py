"""While its machine is full, a worker lets only a few slow reads run at once, and queues the others (no I/O).

The node sets the limit (`cluster.proxy_calls.full_machine`). To the session's `Exchange` a queued read has
been sent to a server that is slow to read it, so all that guards a response guards this wait too.

A higher priority for MariaDB's own threads would not do: the threads that commit are those of the clients.
Only the relay queues reads, so those with compression or from another node's clients take no turns.
"""

from time import monotonic
from typing import Protocol

from wolfscale.proxy.cluster.progress import Progress

QUICK_SECONDS = 0.0007
"""A turn would cost more than a read that takes less than this."""
TURN_SECONDS = 0.02
"""A read that has run this long keeps no other waiting.

That gives one turn back, and never more: reads may be slow only because too many of them share the cores.
"""
MAX_QUEUE_SECONDS = 1.0
"""A read that has been queued for this long is sent without a turn."""


class Reader(Protocol):
    """A reader is a session whose read may have to wait for its turn."""

    def on_turn(self) -> None:
        """Send the read that was queued."""
        ...


class Turns:
    """This class gives out one worker's turns in the order of arrival.

    Attributes:
        limit: one number, how many reads may run at once; 0 while they take no turns.
    """

    __slots__ = ("_progress", "_queue", "_running", "limit")

    def __init__(self, progress: Progress) -> None:
        self.limit, self._progress = progress.turns, progress
        self._running: dict[Reader, float] = {}
        self._queue: dict[Reader, float] = {}

    @property
    def has_queue(self) -> bool:
        """Return whether a read is waiting, so that `poll` must be called now and then."""
        return bool(self._queue)

    def is_queued(self, reader: Reader) -> bool:
        """Return whether a session's read is waiting for its turn."""
        return reader in self._queue

    def take(self, reader: Reader) -> bool:
        """Return whether a read may be sent now; otherwise it is queued until `Reader.on_turn`."""
        if not self._queue and len(self._running) < self.limit[0]:
            self._running[reader] = monotonic()
            return True
        self._queue[reader] = monotonic()
        self._progress.note_queued(len(self._queue))
        return False

    def end(self, reader: Reader) -> bool:
        """End a read's turn or its wait for one, and return whether the read has run and was quick."""
        now, began = monotonic(), self._running.pop(reader, None)
        self._queue.pop(reader, None)
        self._give(now)
        return began is not None and now - began < QUICK_SECONDS

    def poll(self) -> None:
        """End the turns and the waits that have lasted too long."""
        now, running = monotonic(), self._running
        for reader in [each for each, began in running.items() if now - began >= TURN_SECONDS]:
            del running[reader]
        self._give(now)

    def _give(self, now: float) -> None:
        queue, running = self._queue, self._running
        while queue:
            reader, limit = next(iter(queue)), self.limit[0]
            if len(running) < limit:
                running[reader] = now
            elif limit and now - queue[reader] < MAX_QUEUE_SECONDS:
                break
            del queue[reader]
            reader.on_turn()
        self._progress.note_queued(len(queue))
