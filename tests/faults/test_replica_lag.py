"""What a replica tells its peers about its lag in seconds."""

import pytest

from tests.faults.fault_kinds import SETUP
from tests.faults.fault_rig import running_rig

pytestmark = pytest.mark.faults


async def test_replica_behind_a_long_alter_tells_how_long_that_ran_on_the_leader() -> None:
    async with running_rig(members=2) as rig:
        await rig.on_leader(*SETUP)
        await rig.level()
        replica = rig.members[2]
        async with await replica.database.connect() as reader:
            await reader.query("BEGIN")
            await reader.query("SELECT * FROM app.t")
            # MariaDB logs the time since the session's `timestamp` as the statement's execution time.
            await rig.on_leader("SET timestamp = UNIX_TIMESTAMP() - 3600", "ALTER TABLE app.t ADD late INT")
            await rig.until(lambda: (replica.notice.catch_up_seconds or 0) > 3000)
            assert replica.notice.catch_up_seconds < 4000
            assert 0 < replica.notice.lag_seconds < 3000
        await rig.until(lambda: replica.notice.lag_seconds == replica.notice.catch_up_seconds == 0)
        assert rig.members[1].notice.lag_seconds is None
