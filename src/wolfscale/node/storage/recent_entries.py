"""A member caches the last entries of its log in memory, together with their keys."""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence

from wolfscale.raft.types import Entry, data_bytes

_ENTRY_OVERHEAD_BYTES = 256
"""The Python objects of an entry take about this many bytes in addition to its data."""


class RecentEntries:
    """The cache holds the log's last consecutive entries, and finds them by index or by key."""

    __slots__ = ("_bytes", "_dropped_key", "_keys", "entries", "first")

    def __init__(self, *, first: int) -> None:
        self.first = first
        self.entries: list[Entry] = []
        # Each item is the greatest key up to the corresponding entry, so the list can be bisected.
        self._keys: list[int] = []
        self._dropped_key = 0
        self._bytes = 0

    def clear(self, first: int) -> None:
        """Empty the cache; the next entry will have the index `first`."""
        self.first = first
        self.entries.clear()
        self._keys.clear()
        self._dropped_key = 0
        self._bytes = 0

    def get(self, index: int) -> Entry | None:
        """Return the entry at `index`, or None if it is not cached."""
        position = index - self.first
        return self.entries[position] if 0 <= position < len(self.entries) else None

    def put(self, entries: Sequence[Entry], keys: Sequence[int]) -> None:
        """Add entries, replacing any cached entries from their first index on, or all after a gap."""
        position = entries[0].index - self.first
        if position < 0 or position > len(self.entries):
            self.clear(entries[0].index)
        elif position < len(self.entries):
            self._bytes -= _cost(self.entries[position:])
            del self.entries[position:]
            del self._keys[position:]
        greatest = self._keys[-1] if self._keys else self._dropped_key
        for key in keys:
            if key > greatest:
                greatest = key
            self._keys.append(greatest)
        self.entries += entries
        self._bytes += _cost(entries)

    def take(self, first: int, last: int, max_bytes: int) -> list[Entry]:
        """Return entries from the cached `first` to `last` that fit in `max_bytes`, but at least one."""
        start = end = first - self.first
        stop = min(last - self.first + 1, len(self.entries))
        while end < stop:
            max_bytes -= len(self.entries[end].data)
            if max_bytes < 0 and end > start:
                break
            end += 1
        return self.entries[start:end]

    def greatest_key(self, index: int) -> int:
        """Return the greatest key that the cache has seen up to `index`, or 0 if `index` is not cached."""
        position = index - self.first
        return self._keys[position] if 0 <= position < len(self._keys) else 0

    def floor_key(self, key: int) -> tuple[int, int]:
        """Return the index and key of the entry with the greatest key up to `key`, or zeros if none."""
        position = bisect_right(self._keys, key) - 1
        if position < 0 or self._keys[position] <= self._dropped_key:
            return 0, 0  # the key belongs to an evicted entry, or to no entry
        found = self._keys[position]
        return self.first + bisect_left(self._keys, found), found

    def evict(self, durable_index: int, max_bytes: int) -> None:
        """Evict the oldest durable entries if the cache exceeds `max_bytes`.

        The cache shrinks to an eighth below the limit, because an eviction moves all remaining entries in
        memory, which is too costly for each commit.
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
        """Drop the cached entries up to and including `index`."""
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
