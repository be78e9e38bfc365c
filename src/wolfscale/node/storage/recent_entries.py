"""The last entries of a member's log, in memory, with their keys."""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence

from wolfscale.raft.types import Entry, data_bytes

_ENTRY_OVERHEAD_BYTES = 256
"""What the objects of an entry take beside its data, about."""


class RecentEntries:
    """The log's last entries, consecutive, with the keys for finding them."""

    __slots__ = ("_bytes", "_dropped_key", "_keys", "entries", "first")

    def __init__(self, *, first: int) -> None:
        self.first = first
        self.entries: list[Entry] = []
        # The greatest key among the entries up to each one, so that it can be bisected.
        self._keys: list[int] = []
        self._dropped_key = 0
        self._bytes = 0

    def clear(self, first: int) -> None:
        """Forget everything; the next entry has that index."""
        self.first = first
        self.entries.clear()
        self._keys.clear()
        self._dropped_key = 0
        self._bytes = 0

    def get(self, index: int) -> Entry | None:
        """The entry of that index, if it is among them."""
        place = index - self.first
        return self.entries[place] if 0 <= place < len(self.entries) else None

    def put(self, entries: Sequence[Entry], keys: Sequence[int]) -> None:
        """Put entries at the end, or over the end, or in the place of everything."""
        place = entries[0].index - self.first
        if place < 0 or place > len(self.entries):
            self.clear(entries[0].index)
        elif place < len(self.entries):
            self._bytes -= _cost(self.entries[place:])
            del self.entries[place:]
            del self._keys[place:]
        greatest = self._keys[-1] if self._keys else self._dropped_key
        for key in keys:
            if key > greatest:
                greatest = key
            self._keys.append(greatest)
        self.entries += entries
        self._bytes += _cost(entries)

    def take(self, first: int, last: int, max_bytes: int) -> list[Entry]:
        """The entries from `first` to `last`, as many as fit but one at least; `first` is among them."""
        start = end = first - self.first
        stop = min(last - self.first + 1, len(self.entries))
        while end < stop:
            max_bytes -= len(self.entries[end].data)
            if max_bytes < 0 and end > start:
                break
            end += 1
        return self.entries[start:end]

    def greatest_key(self, index: int) -> int:
        """The greatest key of the entries up to one that is among them, as far as seen; else 0."""
        place = index - self.first
        return self._keys[place] if 0 <= place < len(self._keys) else 0

    def floor_key(self, key: int) -> tuple[int, int]:
        """The index and key of the entry with the greatest key at most `key`; zeros when there is none."""
        place = bisect_right(self._keys, key) - 1
        if place < 0 or self._keys[place] <= self._dropped_key:
            return 0, 0  # it belongs to an entry that is not held any more, or to none
        found = self._keys[place]
        return self.first + bisect_left(self._keys, found), found

    def evict(self, durable_index: int, max_bytes: int) -> None:
        """Let go of the oldest durable entries beyond that size.

        Of an eighth more: letting go moves all the others in memory, which is too much for each commit.
        """
        size = self._bytes
        if size <= max_bytes:
            return
        max_bytes -= max_bytes // 8
        dropped = 0
        for entry in self.entries:
            if size <= max_bytes or entry.index > durable_index:
                break
            size -= len(entry.data) + _ENTRY_OVERHEAD_BYTES
            dropped += 1
        self._drop(dropped)

    def drop_until(self, index: int) -> None:
        """Let go of the entries up to that one."""
        self._drop(min(max(0, index + 1 - self.first), len(self.entries)))

    def _drop(self, count: int) -> None:
        if not count:
            return
        self._bytes -= _cost(self.entries[:count])
        self._dropped_key = self._keys[count - 1]
        del self.entries[:count]
        del self._keys[:count]
        self.first += count


def _cost(entries: Sequence[Entry]) -> int:
    return data_bytes(entries) + len(entries) * _ENTRY_OVERHEAD_BYTES
