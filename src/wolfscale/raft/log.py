"""The Raft core sees the log as the entries that its owner stores, plus a short tail in memory.

The core keeps an entry only until the next `Ready` hands it out. From then on the owner provides the entry
through `LogReader`, durable or not. Durability is tracked here for each Ready, because overwriting an entry
cancels the durability of all entries from that index on.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Sequence
from typing import Protocol

from wolfscale.errors import InvariantError
from wolfscale.raft.errors import LogCompacted
from wolfscale.raft.types import Entry, Index, LogBase, Term, data_bytes


class LogReader(Protocol):
    """A log reader gives the Raft core all entries that its owner has stored or is about to store."""

    @property
    def base(self) -> LogBase:
        """Return the log's base, which precedes the first entry."""
        ...

    @property
    def last_index(self) -> Index:
        """Return the index of the last entry, or of the base if the log is empty."""
        ...

    def term(self, index: Index) -> Term:
        """Return the term at `index`, which must lie between the base and the last entry."""
        ...

    def entries(self, first: Index, last: Index, max_bytes: int) -> Sequence[Entry]:
        """Return entries from `first` up to `last` that fit in `max_bytes`, but at least one entry."""
        ...


class RaftLog:
    """A member's log tracks indexes, terms and durability, but knows nothing of roles or commits.

    `_tail` holds the entries from `_offset` on, which no Ready has handed out yet. Every entry from
    `_run_first` on has the last term, so most term lookups need no read.
    """

    __slots__ = (
        "_base",
        "_in_flight",
        "_offset",
        "_reader",
        "_run_first",
        "_tail",
        "last_index",
        "last_term",
        "persisted_index",
    )

    def __init__(self, reader: LogReader) -> None:
        self._reader = reader
        self._base: LogBase | None = None
        self._tail: list[Entry] = []
        self._offset = reader.last_index + 1
        self._in_flight: deque[tuple[int, Index]] = deque()
        self.last_index = reader.last_index
        self.last_term = reader.term(reader.last_index)
        self.persisted_index = reader.last_index
        self._run_first = reader.last_index

    @property
    def base(self) -> LogBase:
        """Return the log's base, which precedes the first entry."""
        return self._base or self._reader.base

    def term(self, index: Index) -> Term:
        """Return the term at `index`, which must lie between the base and the last entry.

        Raises:
            LogCompacted: the entry is below the base.
            InvariantError: the entry is above the last.
        """
        if index > self.last_index:
            raise InvariantError(f"the term of entry {index} was asked for, the last is {self.last_index}")
        if index >= self._run_first:
            return self.last_term
        base = self.base
        if index <= base.index:
            if index == base.index:
                return base.term
            raise LogCompacted(index, base.index)
        if index >= self._offset:
            return self._tail[index - self._offset].term
        return self._reader.term(index)

    def entries(self, first: Index, last: Index, max_bytes: int) -> tuple[Entry, ...]:
        """Return entries from `first` up to `last` that fit in `max_bytes`, but at least one entry."""
        if first < self._offset:
            handed_out = self._reader.entries(first, Index(min(last, self._offset - 1)), max_bytes)
            if not handed_out or handed_out[0].index != first:
                raise InvariantError(f"the log's owner gave no entry {first} of {first}..{last}")
            reached = handed_out[-1].index
            max_bytes -= data_bytes(handed_out)
            if reached < self._offset - 1 or last < self._offset or max_bytes <= 0:
                return tuple(handed_out)
            return (*handed_out, *self._tail_from(self._offset, last, max_bytes, at_least=0))
        return tuple(self._tail_from(first, last, max_bytes, at_least=1))

    def _tail_from(self, first: int, last: int, max_bytes: int, *, at_least: int) -> list[Entry]:
        wanted = self._tail[first - self._offset : last - self._offset + 1]
        for position, entry in enumerate(wanted):
            max_bytes -= len(entry.data)
            if max_bytes < 0 and position >= at_least:
                return wanted[:position]
        return wanted

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries, first truncating the log at the first entry's index if that index exists."""
        first = entries[0].index
        if first != self.last_index + 1:
            self._truncate(first)
        for entry in reversed(entries):
            if entry.term != entries[-1].term:
                self._run_first = Index(entry.index + 1)
                break
        else:
            if entries[-1].term != self.last_term:
                self._run_first = first
        self._tail += entries
        self.last_index = entries[-1].index
        self.last_term = entries[-1].term

    def _truncate(self, first: Index) -> None:
        base = self.base
        if not base.index < first <= self.last_index:
            raise InvariantError(f"entry {first} cannot follow a log of {base.index}..{self.last_index}")
        kept = Index(first - 1)
        if kept < self._run_first:
            self.last_term = self.term(kept)
            self._run_first = kept
        self.last_index = kept
        if first < self._offset:
            self._tail.clear()
            self._offset = first
        else:
            del self._tail[first - self._offset :]
        self.persisted_index = Index(min(self.persisted_index, kept))
        self._in_flight = deque((number, Index(min(last, kept))) for number, last in self._in_flight)

    def install(self, base: LogBase) -> None:
        """Drop all entries and restart the log after `base`."""
        self._base = base
        self._tail.clear()
        self._offset = base.index + 1
        self.last_index = base.index
        self.last_term = base.term
        self._run_first = base.index
        self.persisted_index = Index(0)
        self._in_flight = deque((number, Index(0)) for number, _ in self._in_flight)

    def find_agreement(self, index: Index, term: Term) -> tuple[Index, Term]:
        """Return the index and term of the last entry up to `index` whose term is at most `term`.

        A peer's log that has `term` at `index` cannot match this log beyond that entry. Terms never decrease
        along a log, so a binary search finds the entry. The result is never below the base.
        """
        base = self.base
        low = base.index
        if index <= low:
            return low, base.term
        found = bisect_right(range(low + 1, min(index, self.last_index) + 1), term, key=self._term_at) + low
        return Index(found), self.term(Index(found))

    def _term_at(self, index: int) -> Term:
        return self.term(Index(index))

    @property
    def has_unpersisted(self) -> bool:
        """Return whether any Ready is still waiting to become durable."""
        return bool(self._in_flight)

    @property
    def has_news(self) -> bool:
        """Return whether the log has new entries or a new base for the next Ready."""
        return bool(self._tail) or self._base is not None

    def hand_out(self) -> tuple[LogBase | None, tuple[Entry, ...]]:
        """Return the new base and entries; the owner's `LogReader` must provide them from now on."""
        base, self._base = self._base, None
        entries = tuple(self._tail)
        self._tail.clear()
        self._offset = self.last_index + 1
        return base, entries

    def awaiting(self, number: int) -> None:
        """Record that the log as it is now will be durable once Ready `number` is persisted."""
        self._in_flight.append((number, self.last_index))

    def persisted(self, number: int) -> bool:
        """Record that all Readys up to `number` are durable; return whether `persisted_index` grew."""
        before = self.persisted_index
        while self._in_flight and self._in_flight[0][0] <= number:
            self.persisted_index = Index(max(self.persisted_index, self._in_flight.popleft()[1]))
        return self.persisted_index > before
