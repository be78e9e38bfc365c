"""A verdict never goes against a member with good data, whatever was copied from whom."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.replication.comparison.verdict import Evidence, right_group
from wolfscale.replication.members.notice import Cause, Concern


def concern(cause, source="", sequence=1):
    return [Concern(id=1, cause=cause, table=None, source=source, sequence=sequence)]


OMITS, CONFLICTS = concern(Cause.OMISSION), concern(Cause.CONFLICT)


@pytest.mark.parametrize(
    ("members", "groups", "concerns", "trusted", "right"),
    [
        ("abc", "a bc", {"b": CONFLICTS, "c": CONFLICTS}, "", "bc"),
        ("abc", "a bc", {"b": OMITS, "c": OMITS}, "", ""),
        ("abc", "ac", {"b": OMITS}, "", "ac"),
        ("abc", "a b", {"b": CONFLICTS}, "", ""),
        ("abc", "a b c", {}, "", ""),
        ("ab", "a b", {"b": CONFLICTS}, "", ""),
        ("ab", "a b", {"b": concern(Cause.CORRUPTION)}, "", "a"),
        ("abcde", "ab c", {}, "", ""),
        ("abc", "a b", {}, "bc", "b"),
        ("abc", "a bc", {}, "a", "a"),
        ("abc", "a b", {"b": OMITS}, "bc", ""),
        ("abc", "ab c", {"b": concern(Cause.COPY, "a")}, "", ""),
        ("abc", "ab c", {"a": concern(Cause.COPY, "gone"), "b": concern(Cause.COPY, "gone")}, "", ""),
        ("abc", "ab c", {"a": concern(Cause.COPY, "c"), "b": concern(Cause.COPY, "c")}, "", "ab"),
        ("abc", "ab c", {"b": concern(Cause.COPY, "a"), "c": concern(Cause.COPY, "a", 2)}, "", "ab"),
    ],
)
def test_right_members_are_a_majority_of_complete_and_independent_copies(
    members, groups, concerns, trusted, right
):
    evidence = Evidence(members=set(members), concerns=concerns, trusted=set(trusted))
    assert right_group(groups.split(), evidence) == set(right)


@given(st.randoms(use_true_random=True))
def test_damage_that_clones_have_spread_never_wins(chance):
    for _ in range(100):
        members = chance.choice(("abc", "abcde"))
        damaged, concerns = set(), {}
        moment, count = sorted(chance.sample(range(1, 8), 2))
        for sequence in range(1, count):
            recipient, donor = chance.sample(members, 2)
            if sequence == moment:
                damaged.add(recipient)
                continue
            damaged = damaged | {recipient} if donor in damaged else damaged - {recipient}
            concerns[recipient] = concern(Cause.COPY, donor, sequence)
        if damaged and (good := set(members) - damaged):
            evidence = Evidence(members=set(members), concerns=concerns)
            assert right_group([sorted(damaged), sorted(good)], evidence) != damaged, concerns
