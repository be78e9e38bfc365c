"""Tasks use these classes to wait until an entry is committed or a read is confirmed."""

import heapq
from collections.abc import Callable, Iterable
from itertools import count

import trio

from wolfscale.errors import WolfScaleError
from wolfscale.raft.errors import NotLeader, ProposalDropped, ProposalUncertain, RaftError
from wolfscale.raft.types import Index, NodeId, Term


class Outcome:
    """An outcome is a future index or error that any number of tasks can wait for."""

    __slots__ = ("_done", "_error", "_index")

    def __init__(self) -> None:
        self._done = trio.Event()
        self._error: WolfScaleError | None = None
        self._index = Index(0)

    def succeed(self, index: Index) -> None:
        """Complete the outcome with an index, and wake all waiting tasks."""
        self._index = index
        self._done.set()

    def fail(self, error: WolfScaleError) -> None:
        """Complete the outcome with an error, which is raised in every waiting task."""
        self._error = error
        self._done.set()

    async def wait(self) -> Index:
        """Wait for the index; this is a trio checkpoint, and cancelling it affects no other waiter."""
        await self._done.wait()
        if self._error is not None:
            raise self._error
        return self._index


class CommitWaiters:
    """This queue holds the waiters for entries that are not yet committed and durable on this node.

    Args:
        term_at: a function that returns a committed entry's term, or raises `RaftError` if the entry has been
            compacted.
    """

    def __init__(self, term_at: Callable[[Index], Term]) -> None:
        self._term_at = term_at
        self._heap: list[tuple[Index, int, Term, Outcome]] = []
        self._sequence = count()

    def add(self, index: Index, term: Term, commit_index: Index) -> Outcome:
        """Return an outcome that completes when the entry is known to be committed or replaced."""
        outcome = Outcome()
        if index <= commit_index:
            self._settle(index, term, outcome)
        else:
            heapq.heappush(self._heap, (index, next(self._sequence), term, outcome))
        return outcome

    def advance(self, commit_index: Index) -> None:
        """Complete the outcomes of all entries up to the new commit index."""
        while self._heap and self._heap[0][0] <= commit_index:
            index, _, term, outcome = heapq.heappop(self._heap)
            self._settle(index, term, outcome)

    def fail(self, error: WolfScaleError) -> None:
        """Fail all commit waiters with `error`."""
        for _, _, _, outcome in self._heap:
            outcome.fail(error)
        self._heap.clear()

    def _settle(self, index: Index, term: Term, outcome: Outcome) -> None:
        try:
            actual = self._term_at(index)
        except RaftError:
            outcome.fail(ProposalUncertain(index, term))
            return
        if actual == term:
            outcome.succeed(index)
        else:
            outcome.fail(
                ProposalDropped(f"entry {index} of term {term} was replaced by one of term {actual}")
            )


class ReadWaiters:
    """This class batches a leader's reads, so that all reads before the next pass share one read index."""

    def __init__(self) -> None:
        self._next: Outcome | None = None
        self._asked: dict[bytes, Outcome] = {}
        self._sequence = count(1)

    def request(self) -> Outcome:
        """Return an outcome that completes with the index that the read must see."""
        if self._next is None:
            self._next = Outcome()
        return self._next

    def ask(self, read_index: Callable[[bytes], None]) -> None:
        """Request one read index from the Raft core for all reads that have arrived."""
        if self._next is None:
            return
        outcome, self._next = self._next, None
        context = next(self._sequence).to_bytes(8, "big")
        try:
            read_index(context)
        except RaftError as error:
            outcome.fail(error)
        else:
            self._asked[context] = outcome

    def confirm(self, reads: Iterable[tuple[bytes, Index]]) -> None:
        """Complete the reads that the Raft core has confirmed."""
        for context, index in reads:
            outcome = self._asked.pop(context, None)
            if outcome is not None:
                outcome.succeed(index)

    def leadership_ended(self, leader: NodeId | None) -> None:
        """Fail the requested reads with `NotLeader`, since the Raft core has dropped them."""
        self.fail(NotLeader(leader))

    def fail(self, error: WolfScaleError) -> None:
        """Fail all reads that are waiting for the Raft core's confirmation."""
        for outcome in self._asked.values():
            outcome.fail(error)
        self._asked.clear()

    def stop(self, error: WolfScaleError) -> None:
        """Fail all reads, including those not yet passed to the Raft core."""
        self.fail(error)
        if self._next is not None:
            self._next.fail(error)
            self._next = None
