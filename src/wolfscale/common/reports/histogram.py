"""A histogram with fixed buckets is cheap enough to record every commit.

Each value costs one bisection and two additions.
"""

from bisect import bisect_left
from collections.abc import Sequence

LATENCY_BOUNDS_SECONDS = (
    *(round(step * 10.0**decade, 6) for decade in range(-4, 1) for step in (1, 1.5, 2, 3, 5, 7)),
    10.0,
)
"""The latency buckets span 0.1 ms to 10 s, and give quantiles that are accurate to about 20%."""


class Histogram:
    """A histogram counts values in buckets with inclusive upper bounds; one thread writes, any may read.

    Attributes:
        bounds: the buckets' upper bounds in ascending order; an extra last bucket takes all larger values.
        counts: the number of values in each bucket; the list is one longer than `bounds`.
        total: the sum of all values.
    """

    __slots__ = ("bounds", "counts", "total")

    def __init__(self, bounds: Sequence[float] = LATENCY_BOUNDS_SECONDS) -> None:
        self.bounds = tuple(bounds)
        self.counts = [0] * (len(self.bounds) + 1)
        self.total = 0.0

    def observe(self, value: float, times: int = 1) -> None:
        """Record that `value` was observed `times` times."""
        self.counts[bisect_left(self.bounds, value)] += times
        self.total += value * times

    @property
    def count(self) -> int:
        """Return the number of values observed."""
        return sum(self.counts)


def counts_between(earlier: Sequence[int], later: Sequence[int]) -> list[int]:
    """Return the increase of each bucket between two snapshots of a histogram."""
    return [after - before for before, after in zip(earlier, later, strict=True)]


def quantile(bounds: Sequence[float], counts: Sequence[int], share: float) -> float | None:
    """Return the `share` quantile, interpolated within its bucket, or None for an empty histogram.

    Values beyond the last bound count as the last bound.
    """
    total = sum(counts)
    if not total:
        return None
    rank = share * total
    below = 0
    for number, count in enumerate(counts[:-1]):
        if count and below + count >= rank:
            lower = bounds[number - 1] if number else 0.0
            return lower + (bounds[number] - lower) * max(0.0, rank - below) / count
        below += count
    return bounds[-1]
