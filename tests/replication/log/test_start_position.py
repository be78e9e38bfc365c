"""A search by time begins shortly before that time, however long the log is."""

import pytest

from tests.support.replication.logged_groups import FORMAT
from tests.support.replication.memory_log import MemoryLog
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import EventType, build_event
from wolfscale.replication.log.fragments import Fragment, encode_fragment
from wolfscale.replication.log.start_position import start_before


@pytest.mark.parametrize("purged", [0, 300])
@pytest.mark.parametrize("moment", [1, 500, 1990, 5000])
async def test_start_before_a_time_is_not_misled_by_groups_with_early_times(purged, moment):
    log = MemoryLog()
    for sequence in range(1, 2001):
        body = build_event(EventType.GTID, bytes(13), server_id=1, timestamp=0 if sequence % 10 else sequence)
        gtid = Gtid(domain=0, server_id=1, sequence=sequence)
        fragment = Fragment(gtid=gtid, flags2=0, number=0, is_last=True, format=FORMAT, body=body)
        log.append(encode_fragment(fragment), term=1)
    log.commit()
    if purged:
        log.purge(purged)
    position, index = await start_before(log, moment)
    assert min(moment, 2000) - 100 < index <= max(moment, log.first_index + 1)
    assert [gtid.sequence for gtid in position] == [index - 1] * (index > 1)
