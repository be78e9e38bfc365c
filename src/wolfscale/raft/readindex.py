"""A read waits until a majority confirms that the leader still led when the read arrived (thesis 6.4).

Reads that arrive between two Readys share one round of heartbeats. No clock is trusted.
"""

from collections import deque

from wolfscale.raft.messages import ReadResponse
from wolfscale.raft.types import Index, NodeId

Context = bytes | tuple[NodeId, ReadResponse]
"""A read is the owner's, or it is a member's request with the response that it will get."""


class ReadQueue:
    """The queue holds a leader's pending reads in order of arrival."""

    __slots__ = ("_arrived", "_early", "_waiting", "round")

    def __init__(self) -> None:
        self.round = 0
        """Heartbeats carry this number, which identifies the latest round of read confirmation."""
        self._early: list[Context] = []
        self._arrived: list[tuple[Context, Index]] = []
        self._waiting: deque[tuple[int, Context, Index]] = deque()

    def add(self, context: Context, commit_index: Index | None) -> None:
        """Queue a read that must see `commit_index`; None defers it until the term's first commit."""
        if commit_index is None:
            self._early.append(context)
        else:
            self._arrived.append((context, commit_index))

    def term_committed(self, commit_index: Index) -> None:
        """Give the deferred reads their index, now that the leader has committed an entry of its term."""
        self._arrived += [(context, commit_index) for context in self._early]
        self._early.clear()

    def begin_round(self) -> bool:
        """Start a new round for the newly arrived reads; return False if there are none."""
        if not self._arrived:
            return False
        self.round += 1
        self._waiting += [(self.round, context, index) for context, index in self._arrived]
        self._arrived.clear()
        return True

    def confirmed(self, round: int) -> list[tuple[Context, Index]]:
        """Remove and return the reads that are confirmed once a majority has responded to `round`."""
        reads = []
        while self._waiting and self._waiting[0][0] <= round:
            _, context, index = self._waiting.popleft()
            reads.append((context, index))
        return reads
