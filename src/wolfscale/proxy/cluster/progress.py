"""How far the log and the node's MariaDB are: numbers that move with each commit.

The node writes them into memory that its proxy's processes read, before it acknowledges a commit: an OK that
comes back from MariaDB then waits for no message and no task. Who has to wait all the same says so there, and
is told.
"""

from wolfscale.proxy.cluster.shared_numbers import TERMS, SharedNumbers


class Progress:
    """The numbers, as one process sees them; the node's process writes them."""

    __slots__ = (
        "_acknowledged",
        "_applied",
        "_clients",
        "_committed",
        "_committed_by_term",
        "_newest_term",
        "_place",
        "_waiting",
    )

    def __init__(self, numbers: SharedNumbers | None = None, place: int = 0) -> None:
        """Begin with no task that waits.

        Args:
            numbers: shared with the node; None: this process's own.
            place: this process's; no other has it at the same time.
        """
        numbers = numbers or SharedNumbers()
        self._applied, self._committed = numbers.applied, numbers.committed
        self._committed_by_term = numbers.committed_by_term
        self._newest_term = -1
        self._clients, self._acknowledged = numbers.clients, numbers.acknowledged
        self._waiting, self._place = numbers.waiting, place
        # A process that ended could not say so.
        self._waiting[place] = 0

    @property
    def applied_sequence(self) -> int:
        """The newest GTID sequence that the node's MariaDB has applied."""
        return self._applied[0]

    @property
    def committed_sequence(self) -> int:
        """The newest GTID sequence that the log has committed, as the node knows."""
        return self._committed[0]

    @property
    def known_sequence(self) -> int:
        """The same, or what the node's clients were told if that is more: the node may hear of it later."""
        return max(self._committed[0], *self._acknowledged)

    def is_committed(self, sequence: int, term: int) -> bool:
        """Whether a group that was written in this term is known to be committed.

        Only what was seen while the term lasted counts: a later leader may have given the same number to
        another group.
        """
        return self._committed_by_term[term % TERMS] >= sequence

    def committed_in(self, term: int) -> int:
        """The newest GTID sequence that was seen committed while this term lasted."""
        return self._committed_by_term[term % TERMS]

    def note(self, *, term: int, committed: int, applied: int) -> None:
        """Say how far log and MariaDB are, as seen in a term; before anybody hears of a new one."""
        by_term, place = self._committed_by_term, term % TERMS
        if term > self._newest_term:
            self._newest_term = term
            by_term[place] = 0
        if committed > by_term[place]:
            by_term[place] = committed
        self._committed[0] = committed
        self._applied[0] = applied

    def begin_waiting(self) -> None:
        """From now on the process is told of each change; look again after this call, before waiting."""
        self._waiting[self._place] += 1

    def end_waiting(self) -> None:
        """Take one such call back."""
        self._waiting[self._place] -= 1

    def is_awaited(self, place: int | None = None) -> bool:
        """Whether a process waits for a change; None: whether any does."""
        return any(self._waiting) if place is None else self._waiting[place] > 0

    def has_clients(self) -> bool:
        """Whether any process has."""
        return any(self._clients)
