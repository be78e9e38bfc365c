"""Definitions wait for the followers, so that a successor has little to apply; but not for ever."""

import pytest
import trio

from wolfscale.replication.lifecycle.ddl_throttle import (
    MAX_SECONDS,
    MAX_WAITING,
    REPAIR_PAUSE_SECONDS,
    DdlThrottle,
)
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.steps import DatabaseState


class Followers:
    """Two voters, a learner that is ahead of them, and a log that each definition makes longer."""

    def __init__(self) -> None:
        self.commit_index = 100
        self.settled = {"slow": 100, "fast": 100}
        self.notices = {}
        self.pace = DdlThrottle(self.peers)

    def peers(self) -> list[Peer]:
        indexes = {**self.settled, "learner": 1_000_000}
        return [
            Peer(
                id=name,
                name=name,
                address="",
                votes=name != "learner",
                notice=self.notices.get(name, MemberNotice(state=DatabaseState.REPLICA, settled_index=index)),
            )
            for name, index in indexes.items()
        ]

    async def define(self, count: int, *, is_ddl: bool = True) -> float:
        """Seconds that so many definitions wait, one after the other."""
        began = trio.current_time()
        for _ in range(count):
            await self.pace.turn()
            self.commit_index += 1
            self.pace.note(self.commit_index, is_ddl=is_ddl)
        return trio.current_time() - began


@pytest.mark.autojump
async def test_definitions_wait_for_the_fastest_voter() -> None:
    followers = Followers()
    assert await followers.define(MAX_WAITING) == 0
    async with trio.open_nursery() as nursery:

        async def apply() -> None:
            await trio.sleep(1)
            followers.settled["fast"] += 10

        nursery.start_soon(apply)
        assert 1 <= await followers.define(9) < MAX_SECONDS


@pytest.mark.autojump
async def test_no_definition_waits_for_ever() -> None:
    followers = Followers()
    await followers.define(MAX_WAITING)
    assert MAX_SECONDS <= await followers.define(1) < MAX_SECONDS + 1


@pytest.mark.autojump
async def test_definitions_of_a_lone_server_do_not_wait() -> None:
    followers = Followers()
    followers.settled.clear()
    assert await followers.define(10 * MAX_WAITING) == 0


@pytest.mark.autojump
@pytest.mark.parametrize("clients", [1, 4])
async def test_ddl_has_a_fixed_rate_while_a_repair_applies_ddl(clients):
    followers, began = Followers(), trio.current_time()
    followers.notices["slow"] = MemberNotice(state=DatabaseState.RECOVERING, repair_applies_ddl=True)
    async with trio.open_nursery() as nursery:
        for _ in range(clients):
            nursery.start_soon(followers.define, 40 // clients)
    await followers.pace.turn()
    assert trio.current_time() - began == pytest.approx(40 * REPAIR_PAUSE_SECONDS)


@pytest.mark.autojump
@pytest.mark.parametrize(("applies_ddl", "is_ddl"), [(True, False), (False, True)])
async def test_lag_of_a_repair_alone_delays_nothing(applies_ddl, is_ddl):
    followers = Followers()
    followers.notices["slow"] = MemberNotice(state=DatabaseState.RECOVERING, repair_applies_ddl=applies_ddl)
    assert await followers.define(40, is_ddl=is_ddl) == 0
