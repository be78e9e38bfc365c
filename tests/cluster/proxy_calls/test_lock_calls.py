"""The leader waits for a member's deferred locks only while that member may have some."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import trio

from wolfscale.cluster.proxy_calls.split.lock_calls import DEMAND_SECONDS, MEMBER_SECONDS, LockCalls
from wolfscale.raft.types import Suffrage
from wolfscale.replication.members.notice import MemberNotice, encode_notice

pytestmark = pytest.mark.autojump


@pytest.mark.parametrize(
    ("suffrage", "locks_first", "seconds"),
    [
        pytest.param(Suffrage.LEARNER, True, 0, id="without a vote"),
        pytest.param(Suffrage.LEARNER, False, MEMBER_SECONDS, id="just demoted, or of an older release"),
        pytest.param(Suffrage.VOTER, True, MEMBER_SECONDS, id="just promoted"),
    ],
)
async def test_unresponsive_member_is_waited_for_only_if_it_may_defer_locks(suffrage, locks_first, seconds):
    async def never_respond(*_, **__):
        await trio.sleep_forever()

    node = Mock(term=1, call=never_respond)
    node.membership.members = [Mock(id="far", suffrage=suffrage)]
    node.notices = {"far": Mock(data=encode_notice(MemberNotice(locks_first=locks_first)))}
    calls = LockCalls(node, Mock(), Mock(), set(), lambda: 0)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(calls.run)
        assert await calls.demand() == (seconds == 0)
        assert trio.current_time() == seconds
        nursery.cancel_scope.cancel()


async def test_member_locks_first_from_before_it_says_so_until_after_its_promotion():
    node, announcement, paid, published = Mock(), SimpleNamespace(locks_first=False), trio.Event(), []

    async def take_locks(_name, seconds):
        await paid.wait()
        return True

    async def after(seconds, suffrage):
        node.member.suffrage = suffrage
        await trio.sleep(seconds)
        return published[-1], announcement.locks_first

    publisher = Mock(note_locks_first=published.append)
    calls = LockCalls(node, publisher, announcement, {Mock(request=take_locks)}, lambda: 0)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(calls.run)
        assert await after(1, Suffrage.VOTER) == (False, False)
        assert await after(10, Suffrage.LEARNER) == (True, False)
        paid.set()
        assert await after(1, Suffrage.LEARNER) == (True, True)
        assert await after(MEMBER_SECONDS, Suffrage.VOTER) == (True, False)
        assert await after(DEMAND_SECONDS, Suffrage.VOTER) == (False, False)
        nursery.cancel_scope.cancel()
