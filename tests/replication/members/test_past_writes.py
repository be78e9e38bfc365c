"""The log's silence about a write counts only if the next leader's data is no last resort."""

from types import SimpleNamespace

import pytest
import trio
import trio.testing

from tests.support.replication.logged_groups import append_group
from tests.support.replication.memory_log import MemoryLog
from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import WolfScaleError
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.past_writes import PastWrites
from wolfscale.replication.members.steps import DatabaseState

pytestmark = pytest.mark.autojump

TERM, WRITER, OTHER = 7, 30, 31
IN_DOUBT = MemberNotice(state=DatabaseState.CLONE_NEEDED, lineage=0)


def writes_under(leader, changes, lineage=0):
    log = MemoryLog()
    append_group(log, 1, term=TERM, thread=WRITER)
    log.append(b"", term=TERM + 1, kind=0)
    log.commit()
    own = SimpleNamespace(id="follower", notice=MemberNotice(state=DatabaseState.REPLICA, lineage=lineage))
    cluster = SimpleNamespace(log=log, changes=changes, own=own, peers=lambda: [leader])
    return PastWrites(cluster, lambda: leader.id, wait_seconds=lambda: 10)


@pytest.mark.parametrize(
    ("notice", "is_known"),
    [
        (MemberNotice(state=DatabaseState.REPLICA, lineage=0), True),
        (MemberNotice(state=DatabaseState.PROMOTING, lineage=None), True),
        (MemberNotice(state=DatabaseState.PRIMARY, term=TERM + 1, lineage=TERM - 1), True),
        (MemberNotice(state=DatabaseState.PRIMARY, term=TERM + 1, lineage=TERM + 1), False),
        (MemberNotice(state=DatabaseState.REPLICA, lineage=TERM), False),
        (MemberNotice(state=DatabaseState.PRIMARY, term=TERM, lineage=0), False),
        (IN_DOUBT, False),
    ],
)
async def test_missing_write_is_judged_once_the_leader_has_data(notice, is_known):
    leader, changes = SimpleNamespace(id="leader", notice=IN_DOUBT), Changes()
    writes = writes_under(leader, changes)

    async def report():
        await trio.testing.wait_all_tasks_blocked()
        leader.notice = notice
        changes.notify()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(report)
        assert await writes.groups_written(term=TERM, thread_id=OTHER, after=0) == ([] if is_known else None)
    if is_known:
        assert not await writes.is_written(term=TERM, sequence=2)
    else:
        with pytest.raises(WolfScaleError, match="that the log lacks"):
            await writes.is_written(term=TERM, sequence=2)


async def test_last_resort_counts_although_the_leader_has_yet_to_take_its_data():
    leader = SimpleNamespace(id="leader", notice=MemberNotice(state=DatabaseState.REPLICA, lineage=0))
    writes = writes_under(leader, Changes(), lineage=TERM + 1)
    assert await writes.groups_written(term=TERM, thread_id=OTHER, after=0) is None


async def test_logged_write_is_known_whatever_the_leaders_data():
    writes = writes_under(SimpleNamespace(id="leader", notice=IN_DOUBT), Changes())
    assert await writes.is_written(term=TERM, sequence=1)
    assert await writes.groups_written(term=TERM, thread_id=WRITER, after=0)
    assert await writes.groups_written(term=TERM, thread_id=WRITER, after=0, definition=True) is None
