"""A follower's percentage in an ALTER stands for a moment of the leader's run."""

import pytest

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.alters.alter_pace import AlterPace
from wolfscale.replication.log.heavy_groups import HeavyGroup
from wolfscale.replication.members.notice import MemberNotice, SchemaChange

ALTER = HeavyGroup(sequence=8, seconds=100)


def at(seconds: float, percent: float, table: str = "t") -> tuple[SchemaChange]:
    shown = percent if percent < 100 else None
    return (SchemaChange(tables=(TableName("d", table),), phase="", seconds=seconds, percent=shown),)


@pytest.fixture
def pace() -> AlterPace:
    """The leader has copied for 25 s, built indexes for 75 s, and then altered the table again."""
    pace = AlterPace()
    for committed, speed in ((7, 4), (9, 1)):
        for seconds in range(1, 100):
            pace.note_leader(
                MemberNotice(committed_sequence=committed, schema_changes=at(seconds, speed * seconds))
            )
    return pace


def test_follower_at_half_the_speed_needs_twice_the_rest_of_the_leaders_time(pace) -> None:
    assert pace.progress(ALTER, at(5, 10)) is None
    assert pace.progress(ALTER, at(40, 80)) == pytest.approx((0.2, 1 / 200))
    assert pace.progress(ALTER, at(41, 80)) is None


@pytest.mark.parametrize(("group", "table"), [(ALTER, "other"), (HeavyGroup(sequence=20, seconds=500), "t")])
def test_run_of_another_statement_is_no_measure(pace, group, table) -> None:
    assert [pace.progress(group, at(seconds, seconds, table)) for seconds in (10, 20)] == [None, None]
