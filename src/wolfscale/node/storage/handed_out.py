"""This module tracks the Readys that are not durable yet, and merges several Readys into one write."""

from collections.abc import Sequence
from typing import Protocol

import msgspec

from wolfscale.errors import InvariantError
from wolfscale.raft.types import Entry, HardState, LogBase
from wolfscale.wal import Record


class Persistable(Protocol):
    """This protocol describes the part of a `Ready` that is written to disk."""

    @property
    def hard_state(self) -> HardState | None:
        """Return the new term and vote, or None if they are unchanged."""
        ...

    @property
    def base(self) -> LogBase | None:
        """Return the base after which the log restarts, or None if the log continues."""
        ...

    @property
    def entries(self) -> tuple[Entry, ...]:
        """Return consecutive entries, which replace any existing entries from their first index on."""
        ...


class Batch(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A batch is a `Persistable` for callers that have no Ready."""

    hard_state: HardState | None = None
    base: LogBase | None = None
    entries: tuple[Entry, ...] = ()


class HandedOut(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """This record describes a Ready whose base and entries are readable but not durable yet."""

    first: int
    count: int
    base: LogBase | None
    keys: list[int]
    durable_limit: int
    """Until the Ready is persisted, the readable log is durable up to this index at most."""

    def matches(self, batch: Persistable) -> bool:
        """Return whether this record describes the given Ready."""
        return (
            batch.base == self.base
            and len(batch.entries) == self.count
            and (not batch.entries or batch.entries[0].index == self.first)
        )


def merge(
    batches: Sequence[Persistable], waiting: Sequence[HandedOut]
) -> tuple[HardState | None, LogBase | None, list[Record], int]:
    """Merge several Readys into one write.

    Args:
        batches: the Readys, in order.
        waiting: the records of all Readys that are handed out but not durable, oldest first.

    Returns:
        the newest term and vote if any, the new base if any, the records to append, and the number of items
        of `waiting` that the write completes.

    Raises:
        InvariantError: the Readys are not the next ones that were handed out.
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
