"""These pure functions decide from a comparison which members are right about an object.

A difference alone decides nothing, and the leader's copy counts like any other. A majority decides only if
its copies are independent and have every acknowledged change.
"""

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass

from wolfscale.replication.members.damage import INCOMPLETE, SELF_EVIDENT
from wolfscale.replication.members.notice import Cause, Concern


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """The evidence is all that is known about one object, apart from its contents.

    Attributes:
        members: the names of all members with data, compared or not.
        concerns: each member's concerns that apply to the object.
        corrupt: the members whose servers called the object corrupt during the comparison.
        trusted: the members that an earlier verdict, or an operator, has found to be right.
        awaits_operator: whether a last resort has skipped a change, so that no majority decides.
    """

    members: Set[str]
    concerns: Mapping[str, Sequence[Concern]]
    corrupt: Set[str] = frozenset()
    trusted: Set[str] = frozenset()
    awaits_operator: bool = False

    def having(self, causes: Set[str]) -> set[str]:
        """Return the members that have a concern with one of these causes."""
        return {name for name, own in self.concerns.items() if any(each.cause in causes for each in own)}

    def copies(self, member: str) -> list[Concern]:
        """Return the clones and repairs that gave a member the object, and are not confirmed yet."""
        return [each for each in self.concerns.get(member, ()) if each.cause == Cause.COPY]


def right_group(groups: Sequence[Sequence[str]], evidence: Evidence, *, votes: bool = True) -> set[str]:
    """Return the members that are shown to be right, or none if nobody can tell.

    Args:
        groups: the members that were compared, grouped by what they have.
        evidence: what else is known of the object.
        votes: whether a majority decides; it does not where all replicas may have made the same mistake.
    """
    broken = evidence.having(SELF_EVIDENT) | evidence.corrupt
    complete = evidence.members - evidence.having(INCOMPLETE) - broken
    compared = {member for group in groups for member in group}
    candidates = [set(group) for group in groups if complete & set(group)]
    trusted = [group for group in candidates if group & evidence.trusted & complete]
    if len(trusted) == 1:
        return trusted[0]
    for group in candidates:
        is_unopposed = evidence.members <= group | broken
        is_majority = 2 * _independent(group, compared - group, evidence) > len(evidence.members)
        if is_unopposed or (votes and is_majority and not evidence.awaits_operator):
            return group
    return set()


def _independent(group: Set[str], opposed: Set[str], evidence: Evidence) -> int:
    """Count the members of a group that cannot have inherited its difference from each other."""

    def is_from(copy: Concern, members: Set[str]) -> bool:
        """Return whether a copy was taken from the very data that one of these members has now."""
        earlier = evidence.copies(copy.source)
        return copy.source in members and all(0 < each.sequence < copy.sequence for each in earlier)

    def predates_difference(copy: Concern) -> bool:
        """Return whether an opposed member would have any damage that this copy has passed on."""
        theirs = (each for member in opposed for each in evidence.copies(member))
        return is_from(copy, opposed) or any(
            is_from(each, group) and each.sequence > copy.sequence > 0 for each in theirs
        )

    return sum(all(map(predates_difference, evidence.copies(member))) for member in group)
