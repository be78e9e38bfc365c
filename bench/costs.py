"""These pure functions derive capacities from the processor times of turns.

All figures come from the rounds' means. Medians would not agree with each other: those of the parts do not
add up to that of the whole, and the median of ratios is not the ratio of medians.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from math import fsum
from statistics import fmean
from typing import TypedDict


class Turn(TypedDict):
    """A turn is one measurement of one machine, as it is saved.

    Attributes:
        rate: So many transactions succeeded in a second.
        busy: The measured core was busy for this share of the time.
        others_busy: The other cores were busy for this share of the time.
        parts: One transaction cost each part of the machine so many microseconds.
    """

    rate: float
    busy: float
    others_busy: float
    parts: dict[str, float]


class Clients(StrEnum):
    """The clients of a turn are connected to the measured machine, or to another of its cluster."""

    OWN = "its own"
    OTHERS = "another's"


Machine = dict[Clients, list[Turn]]
"""These are one machine's turns of all rounds."""

Found = dict[str, dict[str, Machine]]
"""These are all turns, by the script and the machine's name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Capacity:
    """A capacity is a multiple of what a baseline carries, with its lowest and highest round."""

    value: float
    lowest: float
    highest: float

    def __str__(self) -> str:
        return f"{self.value:.2f} ({self.lowest:.2f} to {self.highest:.2f})"


def by_part(turns: Sequence[Turn]) -> dict[str, float]:
    """Return the mean microseconds that a transaction costs each part of a machine."""
    return {part: fmean(turn["parts"][part] for turn in turns) for part in turns[0]["parts"]}


def totals(turns: Sequence[Turn], without: str = "") -> list[float]:
    """Return the microseconds that a transaction costs a machine in each round, less one part's if named."""
    # The last digit of `sum` depends on the version of Python, and would change the pages' rounding.
    return [fsum(cost for part, cost in turn["parts"].items() if part != without) for turn in turns]


def with_share(machine: Machine, share: float, without: str = "") -> list[float]:
    """Return each round's mean cost of a transaction to a machine whose own clients send `share` of them."""
    own, others = totals(machine[Clients.OWN], without), totals(machine[Clients.OTHERS], without)
    return [share * mine + (1 - share) * theirs for mine, theirs in zip(own, others, strict=True)]


def busiest(*machines: list[float]) -> list[float]:
    """Return the rounds' costs of the machine that is full first."""
    # The busiest machine of each single round would turn noise into cost.
    return max(machines, key=fmean)


def capacity(rounds: Sequence[float], baseline: Sequence[float]) -> Capacity:
    """Return the cost of a transaction to a baseline, divided by its cost to a system's busiest machine."""
    ratios = [theirs / ours for ours, theirs in zip(rounds, baseline, strict=True)]
    return Capacity(value=fmean(baseline) / fmean(rounds), lowest=min(ratios), highest=max(ratios))
