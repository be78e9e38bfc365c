"""Each worker adds up its statements by digest, and nodes merge those totals on request (pure)."""

import heapq
import math
from bisect import bisect_left
from collections.abc import Iterable

import msgspec

MAX_ENTRIES = 2800
"""A table holds this many entries. With the running calls they fit one RPC response, whatever their texts."""
MAX_RUNNING = 200
"""A report has the running calls of this many digests: those that have run longest."""
MAX_HEAVY_COMMITS = 4
RECENT_SECONDS = 60.0
"""A call counts less by the factor e in the recent rates after this time, as in a load average."""
_BOUNDS = tuple(1e-5 * 2 ** (step / 4) for step in range(120))
"""The histogram's buckets end at these durations, from 10 microseconds to two hours, 19 % apart."""


class Totals(msgspec.Struct, gc=False):
    """Totals add up the calls of a statement.

    Attributes:
        rows: the rows that the calls returned or affected.
        last_seen: when the newest call ended, in seconds since the epoch.
        recent_calls: the calls, each weighted by its age at `last_seen`.
        recent_seconds: their durations, weighted alike.
        histogram: the number of calls by bucket.
        commits: the GTID sequence numbers of the newest large or slow commits that the calls wrote.
    """

    calls: int = 0
    seconds: float = 0.0
    max_seconds: float = 0.0
    rows: int = 0
    errors: int = 0
    last_seen: float = 0.0
    recent_calls: float = 0.0
    recent_seconds: float = 0.0
    histogram: dict[int, int] = {}
    commits: tuple[int, ...] = ()

    def count(self, seconds: float, rows: int, now: float) -> None:
        """Add one call, which has just ended."""
        weight = math.exp(-abs(now - self.last_seen) / RECENT_SECONDS)
        self.recent_calls = self.recent_calls * weight + 1.0
        self.recent_seconds = self.recent_seconds * weight + seconds
        self.last_seen = now
        self.calls += 1
        self.seconds += seconds
        self.rows += rows
        if seconds > self.max_seconds:
            self.max_seconds = seconds
        bucket, histogram = bisect_left(_BOUNDS, seconds), self.histogram
        histogram[bucket] = histogram.get(bucket, 0) + 1

    def add(self, other: Totals) -> None:
        """Add the calls of other totals."""
        now = max(self.last_seen, other.last_seen)
        own, others = self._weight(now), other._weight(now)
        self.recent_calls = self.recent_calls * own + other.recent_calls * others
        self.recent_seconds = self.recent_seconds * own + other.recent_seconds * others
        self.last_seen = now
        self.calls += other.calls
        self.seconds += other.seconds
        self.rows += other.rows
        self.errors += other.errors
        self.max_seconds = max(self.max_seconds, other.max_seconds)
        for bucket, calls in other.histogram.items():
            self.histogram[bucket] = self.histogram.get(bucket, 0) + calls
        if other.commits:
            self.note_heavy(*other.commits)

    def note_heavy(self, *sequences: int) -> None:
        """Remember heavy commits by their GTID sequence numbers."""
        self.commits = tuple(sorted((*self.commits, *sequences))[-MAX_HEAVY_COMMITS:])

    def percentile(self, share: float) -> float:
        """Return a duration that this share of the calls did not exceed; it is at most 19 % too long."""
        calls = 0
        for bucket in sorted(self.histogram):
            calls += self.histogram[bucket]
            if calls >= share * self.calls and bucket < len(_BOUNDS):
                return min(_BOUNDS[bucket], self.max_seconds)
        return self.max_seconds

    def load(self, now: float) -> float:
        """Return how many calls ran at a time, as a recent average."""
        return self.recent_seconds * self._weight(now) / RECENT_SECONDS

    def calls_per_second(self, now: float) -> float:
        """Return the recent rate of calls."""
        return self.recent_calls * self._weight(now) / RECENT_SECONDS

    def _weight(self, now: float) -> float:
        return math.exp(min(0.0, self.last_seen - now) / RECENT_SECONDS)


class Entry(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """An entry holds the totals of one digest for one user, default schema, server and reason.

    Attributes:
        user: the user name; None for evicted entries, which belong to nobody.
        server: the name of the server that ran the calls.
        reason: why the calls ran there.
    """

    digest: str
    text: str
    user: str | None = None
    schema: str = ""
    server: str = ""
    reason: str = ""
    totals: Totals = msgspec.field(default_factory=Totals)

    @property
    def key(self) -> tuple[object, ...]:
        """Return what distinguishes this entry from others."""
        return self.digest, self.user, self.schema, self.server, self.reason


class Running(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """This record adds up the calls of one digest that still run for one user and default schema.

    Attributes:
        seconds: for how long the oldest call has run.
        load: what the calls add to the recent average of `Totals.load`.
    """

    digest: str
    text: str
    user: str
    schema: str
    calls: int = 1
    seconds: float
    load: float


def longest_running(calls: Iterable[Running]) -> list[Running]:
    """Merge running calls by digest, user and schema, and return the `MAX_RUNNING` longest."""
    merged: dict[tuple[str, str, str], Running] = {}
    for call in calls:
        key = call.digest, call.user, call.schema
        if (known := merged.setdefault(key, call)) is not call:
            merged[key] = msgspec.structs.replace(
                known,
                calls=known.calls + call.calls,
                seconds=max(known.seconds, call.seconds),
                load=known.load + call.load,
            )
    return heapq.nlargest(MAX_RUNNING, merged.values(), key=lambda call: call.seconds)


class WorkerStatements(msgspec.Struct, frozen=True, kw_only=True):
    """A worker reports its entries and its running calls at one moment, so that no call is in both."""

    entries: list[Entry]
    running: list[Running]


class StatementTable:
    """A statement table holds a bounded number of entries, and adds evicted ones up in one.

    Attributes:
        entries: the entries, by a key of the caller's choice.
    """

    def __init__(self, capacity: int = MAX_ENTRIES) -> None:
        self.entries: dict[tuple[object, ...], Entry] = {}
        self._capacity = capacity

    def insert(self, key: tuple[object, ...], entry: Entry) -> None:
        """Insert a new entry, and make room for it if necessary."""
        if len(self.entries) >= self._capacity:
            self._evict()
        if (known := self.entries.setdefault(key, entry)) is not entry:
            known.totals.add(entry.totals)

    def merge(self, entries: Iterable[Entry]) -> None:
        """Take over the entries of another table."""
        for entry in entries:
            if (known := self.entries.get(entry.key)) is not None:
                known.totals.add(entry.totals)
            else:
                self.insert(entry.key, entry)

    def _evict(self) -> None:
        """Evict a quarter: of the half with the least total time, those with the least recent load."""
        entries = self.entries
        now = max(entry.totals.last_seen for entry in entries.values())
        lighter = sorted(entries, key=lambda key: entries[key].totals.seconds)[: len(entries) // 2]
        lighter.sort(key=lambda key: entries[key].totals.load(now))
        evicted = Entry(digest="", text="(other statements)")
        for key in lighter[: len(lighter) // 2]:
            evicted.totals.add(entries.pop(key).totals)
        self.merge([evicted])
