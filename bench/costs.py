"""These pure functions derive capacities from the processor times of turns.

All figures come from the rounds' means. Medians would not agree with each other: those of the parts do not
add up to that of the whole, and the median of ratios is not the ratio of medians.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import fmean
from typing import TypedDict


class Turn(TypedDict):
    """A turn is one measurement of one system, as it is saved.

    Attributes:
        rate: So many transactions succeeded in a second.
        retried: This share of the attempts failed with a deadlock or a conflict.
        machines: One transaction cost each part of each machine so many microseconds.
    """

    rate: float
    retried: float
    machines: list[dict[str, float]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Capacity:
    """A capacity is a multiple of what a baseline carries, with its lowest and highest round."""

    value: float
    lowest: float
    highest: float

    def __str__(self) -> str:
        return f"{self.value:.2f} ({self.lowest:.2f} to {self.highest:.2f})"


def by_machine(turns: Sequence[Turn]) -> list[float]:
    """Return the mean microseconds that a transaction costs each machine."""
    machines = zip(*(turn["machines"] for turn in turns), strict=True)
    return [fmean(sum(parts.values()) for parts in rounds) for rounds in machines]


def _busiest(turns: Sequence[Turn]) -> list[dict[str, float]]:
    # The busiest machine of each single round would turn noise into cost.
    means = by_machine(turns)
    return [turn["machines"][means.index(max(means))] for turn in turns]


def by_part(turns: Sequence[Turn]) -> dict[str, float]:
    """Return the mean microseconds that a transaction costs each part of the busiest machine."""
    rounds = _busiest(turns)
    return {part: fmean(parts[part] for parts in rounds) for part in rounds[0]}


def capacity(turns: Sequence[Turn], baseline: Sequence[Turn]) -> Capacity:
    """Return the time of the baseline's busiest machine, divided by that of a system's."""
    own, base = ([sum(parts.values()) for parts in _busiest(each)] for each in (turns, baseline))
    ratios = [theirs / ours for ours, theirs in zip(own, base, strict=True)]
    return Capacity(value=fmean(base) / fmean(own), lowest=min(ratios), highest=max(ratios))


def carried(*, machines: int, share: float, read: float, read_on_leader: float, write: float) -> float:
    """Return what a cluster carries in units of a single server, by the formula of docs/sizing.md."""
    return 1 / (share * (read + (machines - 1) * read_on_leader) / machines + (1 - share) * write)
