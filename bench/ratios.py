"""These pure functions compare the turns of systems that were measured side by side."""

import math
import random
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import median

from bench.turns import Turn

RESAMPLES = 400


@dataclass(frozen=True, slots=True, kw_only=True)
class Ratio:
    """A ratio is a multiple of a baseline's figure, with the ends of its range."""

    value: float
    lowest: float
    highest: float

    def __str__(self) -> str:
        return f"{self.value:.2f} ({self.lowest:.2f} to {self.highest:.2f})"


def of_rounds(figures: Iterable[float], baseline: Iterable[float]) -> Ratio:
    """Return the median of the rounds' ratios, with the lowest and the highest."""
    each = [ours / theirs if theirs else math.inf for ours, theirs in zip(figures, baseline, strict=True)]
    return Ratio(value=median(each), lowest=min(each), highest=max(each))


def rates(turns: Iterable[Turn]) -> list[float]:
    """Return the requests a second of each turn."""
    return [turn["rate"] for turn in turns]


def capacity(cluster: Sequence[Turn], single: Sequence[Turn]) -> Ratio:
    """Return a cluster's rate as a multiple of the single server's, before and after each round."""
    return of_rounds(rates(cluster), ((before + after) / 2 for before, after in pairwise(rates(single))))


def of_best_rate(crowded: Sequence[Turn], usual: Sequence[Turn]) -> Ratio:
    """Return the rate under overload as a share of the higher rate of its round."""
    return of_rounds(rates(crowded), map(max, rates(crowded), rates(usual), strict=False))


def local_share(turns: Sequence[Turn]) -> str:
    """Return the share of the followers' reads that ran locally, or nothing if there were no such reads."""
    reads = sum(turn["follower_reads"] for turn in turns)
    return f"{sum(turn['local_reads'] for turn in turns) / reads:.0%}" if reads else ""


def times_ms(turns: Iterable[Turn]) -> list[float]:
    """Return the times of the requests of all turns, the shortest first."""
    return sorted(each for turn in turns for each in turn["times_ms"])


def percentile_ms(turns: Iterable[Turn], percent: int) -> float:
    """Return the time within which this percentage of the requests of all turns ended."""
    times = times_ms(turns)
    return times[math.ceil(len(times) * percent / 100) - 1] if times else math.nan


def of_percentiles(ours: Sequence[Turn], theirs: Sequence[Turn], percent: int) -> Ratio:
    """Return the ratio of two systems' percentiles, with its 90 % confidence interval by the bootstrap.

    Whole rounds are drawn, since a slow moment of the host delays many requests at once.
    """

    def ratio(rounds: Sequence[int]) -> float:
        mine, other = (percentile_ms((turns[n] for n in rounds), percent) for turns in (ours, theirs))
        return mine / other

    rounds, generator = range(len(ours)), random.Random(0)
    drawn = sorted(ratio(generator.choices(rounds, k=len(rounds))) for _ in range(RESAMPLES))
    return Ratio(value=ratio(rounds), lowest=drawn[RESAMPLES // 20], highest=drawn[-1 - RESAMPLES // 20])
