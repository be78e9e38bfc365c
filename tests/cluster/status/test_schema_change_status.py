"""The status says of a member that is not running a schema change whether it is before or after it."""

import pytest

from tests.support.statuses import member
from wolfscale.api.models import AppliedStatus, DatabaseState, DatabaseStatus
from wolfscale.cluster.status.schema_changes import schema_changes
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.members.notice import MemberNotice, SchemaChange

IDLE = MemberNotice(schema_changes=())
RUNS = MemberNotice(schema_changes=(SchemaChange(tables=(TableName("d", "t"),), phase="running", seconds=2),))


@pytest.mark.parametrize(
    ("third", "notice", "phase"),
    [
        ({"applied": AppliedStatus(sequence=51, lag_groups=1)}, IDLE, "done"),
        ({"applied": AppliedStatus(sequence=50, lag_groups=2)}, IDLE, "not begun"),
        ({}, MemberNotice(), "unknown"),
        ({"alive": False}, RUNS, "unknown"),
        ({"database": DatabaseStatus(state=DatabaseState.CLONING)}, IDLE, "unknown"),
    ],
    ids=["past it", "before it", "older release", "silent", "cloning"],
)
def test_follower_is_placed_beside_the_one_that_runs_it(third, notice, phase):
    members = [member(1, writable=True), member(2), member(3).model_copy(update=third)]
    members.append(member(4, suffrage="witness"))
    notices = dict(zip((each.id for each in members), (IDLE, RUNS, notice, MemberNotice()), strict=True))
    (change,) = schema_changes(members, notices)
    assert [each.phase for each in change.members] == ["done", "running", phase]
