"""Rows are loaded only while the members have room, and a follower keeps up."""

import pytest

from tests.support.statuses import member, node
from wolfscale.api.errors import ApiError
from wolfscale.api.member_guard import MemberGuard, NoRoom, require_room
from wolfscale.api.models import AppliedStatus, HostStatus


def follower(number, *, free_mb=500, lag=0.0, **more):
    host = HostStatus(disk_total_bytes=1000 << 20, disk_free_bytes=free_mb << 20)
    return member(number, **more).model_copy(update={"host": host, "applied": AppliedStatus(lag_seconds=lag)})


def status(*followers):
    return node(members=(follower(1, writable=True), *followers))


def test_member_with_data_that_lacks_room_is_named():
    seen = status(follower(2, free_mb=1, suffrage="witness"), follower(3, free_mb=100))
    require_room(seen, 60 << 20)
    with pytest.raises(NoRoom, match="MiB more on the disk of node-3"):
        require_room(seen, 80 << 20)


async def test_guard_waits_for_the_node_and_one_follower_and_stops_at_a_full_disk():
    slow = follower(2, lag=9)
    coming = [
        None,
        status(slow, follower(3, lag=5)),
        status(slow, follower(3)),
        status(follower(2, free_mb=1)),
    ]
    said = []

    async def fetch():
        if (seen := coming.pop(0)) is None:
            raise ApiError("it is down")
        return seen

    await MemberGuard(fetch, said.append).pace()
    assert (len(coming), said) == (1, ["waiting for the node: it is down"])
    with pytest.raises(NoRoom, match="more room on the disk of node-2"):
        await MemberGuard(fetch, said.append).pace()
