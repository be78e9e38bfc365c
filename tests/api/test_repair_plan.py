"""A repair takes its data only from a member that is right about every difference."""

import pytest

from wolfscale.api.verification import DataDifference, VerifyFailed, VerifyReport
from wolfscale.api.verify_client import repair_plan


def report(*groups, total=3):
    found = [
        DataDifference.model_construct(
            database="d",
            table=f"t{number}",
            groups=[*map(tuple, each.split())],
            sound=next((tuple(group) for group in each.split() if 2 * len(group) > total), ()),
        )
        for number, each in enumerate(groups)
    ]
    return VerifyReport.model_construct(members=("a", "b", "c"), total_members=total, differences=found)


def test_each_member_repairs_what_it_has_wrong():
    plan = repair_plan(report("ab c", "bc a"))
    assert plan.sources == ["b"]
    assert {member: [one.table for one in tables] for member, tables in plan.wrong.items()} == {
        "c": ["t0"],
        "a": ["t1"],
    }


def test_named_source_overrules_the_majority():
    plan = repair_plan(report("ab c"), "c")
    assert (plan.sources, list(plan.wrong)) == (["c"], ["a", "b"])


@pytest.mark.parametrize(
    ("found", "source"),
    [
        (report("a b c"), None),
        (report("ab c", total=5), None),
        (report("ab c", "bc a", "ac b"), None),
        (report("ab c"), "x"),
    ],
)
def test_nothing_is_repaired_without_a_source(found, source):
    with pytest.raises(VerifyFailed, match="nothing was repaired"):
        repair_plan(found, source)
