"""A proxy's workers share the newest write that any of them has acknowledged to a client.

A client that got an OK on one connection may read on another, which another worker may serve. So the GTID
sequence is written to shared memory before the OK is sent, and each read checks it there. The same memory
counts each worker's clients, since the limit on clients applies to the whole proxy.
"""

from wolfscale.proxy.cluster.shared_numbers import SharedNumbers


class Acknowledged:
    """A worker reads and writes the shared acknowledged positions and client counts through this object."""

    __slots__ = ("_clients", "_place", "_sequences")

    def __init__(self, numbers: SharedNumbers | None = None, place: int = 0) -> None:
        """Attach a worker that has no clients yet.

        Args:
            numbers: the memory shared with the other workers; None if this is the only worker.
            place: this worker's slot, which no other worker has at the same time.
        """
        self._sequences = numbers.acknowledged if numbers else [0]
        self._clients = numbers.clients if numbers else [0]
        self._place = place
        # A worker that died in this slot could not reset its count.
        self._clients[place] = 0

    @property
    def clients(self) -> int:
        """Return the number of clients of all workers together."""
        return sum(self._clients)

    def has_more_than_its_share(self) -> bool:
        """Return whether another worker has clearly fewer clients than this one."""
        own = self._clients[self._place]
        fewest = min(self._clients[1:], default=own)  # the first slot is the node's own process
        return own > fewest + 1 + fewest // 8

    def count_clients(self, own: int) -> None:
        """Publish this worker's current number of clients."""
        self._clients[self._place] = own

    def note(self, sequence: int) -> None:
        """Publish a committed GTID sequence that this worker is about to acknowledge to a client."""
        if sequence > self._sequences[self._place]:
            self._sequences[self._place] = sequence

    def newest(self) -> int:
        """Return the newest GTID sequence that any worker has acknowledged to a client."""
        return max(self._sequences)

    def lower(self, sequence: int) -> None:
        """Lower this worker's acknowledged position to a GTID sequence, because later writes are gone."""
        self._sequences[self._place] = min(self._sequences[self._place], sequence)
