"""Data in doubt waits for an absent voter before it is cloned."""

from types import SimpleNamespace

import pytest
import trio

from wolfscale.replication.recovery.decision import CloneNeeded, CloneReason
from wolfscale.replication.repair.source import VOTER_SECONDS, RepairSource


@pytest.mark.autojump
async def test_each_doubt_waits_its_own_time_for_an_absent_voter():
    async def has_whole_log():
        return True

    source = RepairSource(SimpleNamespace(peers=list, votes_elsewhere=1, has_whole_log=has_whole_log), None)
    earlier, later = (CloneNeeded(reason=CloneReason.UNSETTLED, detail="DDL") for _ in range(2))
    assert await source.is_awaited(earlier)
    await trio.sleep(2 * VOTER_SECONDS)
    assert await source.is_awaited(later)
    await trio.sleep(VOTER_SECONDS - 1)
    assert await source.is_awaited(later)
    await trio.sleep(1)
    assert not await source.is_awaited(later)
