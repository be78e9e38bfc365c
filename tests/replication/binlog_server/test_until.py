"""A dump with an UNTIL position ends there, also where only a cluster's log can bring it about."""

import pytest
import trio
import trio.testing

from tests.support.replication.written_binlog import WrittenBinlog, dump_of
from wolfscale.mysql.binlog.events import parse_gtid_list
from wolfscale.mysql.binlog.log_request import Until


@pytest.mark.parametrize(("position", "before"), [("0-2-3", False), ("0-1-3", False), ("0-2-4", True)])
async def test_dump_waits_for_its_until_position_in_whichever_term(position: str, before: bool) -> None:
    written, received = WrittenBinlog(), list[bytes]()

    async def read() -> None:
        until = Until(start="", position=position, before=before)
        received.extend(await dump_of(written.log, until=until, non_blocking=False))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(read)
        await trio.testing.wait_all_tasks_blocked()
        written.promote()
        written.commit(300)
        wanted, last = list(written.events), written.gtid
        written.commit(20)
    assert [event for event in received if event in written.events] == wanted
    assert parse_gtid_list(received[-1]) == (last,)
