"""Readys on their way to the disk: what was handed out and is not durable yet, and several as one write."""

from collections.abc import Sequence
from typing import Protocol

import msgspec

from wolfscale.errors import InvariantError
from wolfscale.raft.types import Entry, HardState, LogBase
from wolfscale.wal import Record


class Persistable(Protocol):
    """The part of a `Ready` that goes to the disk."""

    @property
    def hard_state(self) -> HardState | None:
        """The new term and vote."""
        ...

    @property
    def base(self) -> LogBase | None:
        """The base that the log begins again after."""
        ...

    @property
    def entries(self) -> tuple[Entry, ...]:
        """Consecutive entries; the first one's index may lie within the log."""
        ...


class Batch(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A `Persistable` for those who have no Ready at hand."""

    hard_state: HardState | None = None
    base: LogBase | None = None
    entries: tuple[Entry, ...] = ()


class HandedOut(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """What was handed out at one time and is not durable yet."""

    first: int
    count: int
    base: LogBase | None
    keys: list[int]
    durable_limit: int
    """While this waits, no more than this is durable of the log as it is read."""

    def matches(self, batch: Persistable) -> bool:
        """Whether this is that Ready."""
        return (
            batch.base == self.base
            and len(batch.entries) == self.count
            and (not batch.entries or batch.entries[0].index == self.first)
        )


def merge(
    batches: Sequence[Persistable], waiting: Sequence[HandedOut]
) -> tuple[HardState | None, LogBase | None, list[Record], int]:
    """Make one write of several Readys.

    Args:
        batches: the Readys, in their order.
        waiting: all that was handed out and is not durable, oldest first.

    Returns:
        the term and vote if they are told, the base if it moves, the records to be appended, and how many of
        the waiting are done with that.

    Raises:
        InvariantError: these are not the Readys that were handed out next.
    """
    hard_state: HardState | None = None
    base: LogBase | None = None
    records: list[Record] = []
    taken = 0
    for batch in batches:
        hard_state = batch.hard_state or hard_state
        if batch.base is None and not batch.entries:
            continue
        if taken == len(waiting) or not waiting[taken].matches(batch):
            raise InvariantError("a Ready is to be made durable that was not handed out before")
        if batch.base is not None:
            base = batch.base
            records.clear()
        if batch.entries:
            first = batch.entries[0].index
            if records:
                del records[max(0, first - records[0].index) :]
            records += [
                Record(entry.index, entry.term, entry.kind, key, entry.data)
                for entry, key in zip(batch.entries, waiting[taken].keys, strict=True)
            ]
        taken += 1
    return hard_state, base, records, taken
