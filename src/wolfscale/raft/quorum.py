"""These functions compute majorities, for votes and for acknowledged indexes alike."""

from collections.abc import Iterable, Mapping, Sequence
from enum import Enum


class Tally(Enum):
    """An election is pending, won or lost."""

    PENDING = "pending"
    WON = "won"
    LOST = "lost"


def majority(voters: int) -> int:
    """Return the smallest number of voters that forms a majority."""
    return voters // 2 + 1


def reached_by_majority(values: Sequence[int]) -> int:
    """Return the largest value that a majority has reached, given one value per voter; 0 if none."""
    if not values:
        return 0
    return sorted(values, reverse=True)[majority(len(values)) - 1]


def tally[Voter](voters: Iterable[Voter], votes: Mapping[Voter, bool]) -> Tally:
    """Return the state of an election, counting only the votes of the given voters."""
    total = granted = refused = 0
    for voter in voters:
        total += 1
        vote = votes.get(voter)
        if vote is not None:
            granted += vote
            refused += not vote
    needed = majority(total)
    if granted >= needed and total:
        return Tally.WON
    return Tally.LOST if total - refused < needed else Tally.PENDING
