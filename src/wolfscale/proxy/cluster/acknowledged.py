"""The newest write that any session of one proxy was told is committed, for those of all its processes.

A client that has heard OK on one connection may read on another, which another process may serve: so the
number is in memory that the processes share before the OK leaves, and each read looks there.

It also counts the clients of each process, since the bound on them is the whole proxy's.
"""

from wolfscale.proxy.cluster.shared_numbers import SharedNumbers


class Acknowledged:
    """One process's view of it."""

    __slots__ = ("_clients", "_place", "_sequences")

    def __init__(self, numbers: SharedNumbers | None = None, place: int = 0) -> None:
        """Begin with no clients.

        Args:
            numbers: shared with the other processes; None: this one is the only one.
            place: this process's; no other has it at the same time.
        """
        numbers = numbers or SharedNumbers()
        self._sequences, self._clients = numbers.acknowledged, numbers.clients
        self._place = place
        # A process that ended could not say so.
        self._clients[place] = 0

    @property
    def clients(self) -> int:
        """How many clients all processes have."""
        return sum(self._clients)

    def count_clients(self, own: int) -> None:
        """This process has so many now."""
        self._clients[self._place] = own

    def note(self, sequence: int) -> None:
        """This process is about to tell a client that everything up to this GTID sequence is committed."""
        if sequence > self._sequences[self._place]:
            self._sequences[self._place] = sequence

    def newest(self) -> int:
        """The newest GTID sequence that a client was told of."""
        return max(self._sequences)

    def lower(self, sequence: int) -> None:
        """Take back what this process has noted beyond a GTID sequence: its cluster is gone."""
        self._sequences[self._place] = min(self._sequences[self._place], sequence)
