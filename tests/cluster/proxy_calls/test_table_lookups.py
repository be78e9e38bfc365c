"""A node learns its tables' definitions even if no client waits long enough for one."""

import math
from contextlib import suppress

import pytest
import trio

from tests.support.replication.memory_log import MemoryLog
from wolfscale.cluster.proxy_calls.split.table_sources import LOOKUP_SECONDS, TableSources
from wolfscale.cluster.proxy_calls.split.table_watch import SERVER_SECONDS, TableWatch
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.cluster.view import Views

CLIENTS = 16


@pytest.mark.autojump
@pytest.mark.parametrize("first_seconds", [2 * SERVER_SECONDS, math.inf])
async def test_queue_of_clients_dissolves_after_one_slow_lookup(monkeypatch, first_seconds):
    delays, served = iter([first_seconds]), set()

    async def read_parents(_watch, _table):
        await trio.sleep(next(delays, SERVER_SECONDS / 10))
        return []

    async def client(number):
        await trio.sleep(number * SERVER_SECONDS / CLIENTS)
        while number not in served:
            with suppress(WolfScaleError):
                await watch.sources([TableName("app", f"t{number % 4}")])
                served.add(number)

    monkeypatch.setattr(TableSources, "_read_parents", read_parents)
    log = MemoryLog()
    watch = TableWatch(log, log, lambda: False, None, Views(), SharedNumbers())
    with trio.move_on_after(2 * LOOKUP_SECONDS):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch.run)
            for number in range(CLIENTS):
                nursery.start_soon(client, number)
    assert len(served) == CLIENTS
