"""A leader without a lease begins no statement, so a write that is to lose its majority must begin before."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing

import trio

from tests.support.cluster.proxy import rows
from tests.support.cluster.under_test import ClusterUnderTest

WAITS_FOR_TABLE = "SELECT id FROM information_schema.processlist WHERE state LIKE '%table metadata lock'"


@asynccontextmanager
async def held_write(
    cluster: ClusterUnderTest,
    leader: int,
    table: str,
    nursery: trio.Nursery,
    write: Callable[[], Awaitable[object]],
) -> AsyncIterator[None]:
    """Start a write to a table, and have it wait in the leader's MariaDB during the block."""
    with closing(await cluster.admin(leader)) as admin:
        rows(admin, f"LOCK TABLES {table} READ")
        nursery.start_soon(write)
        await cluster.wait_row_count(leader, WAITS_FOR_TABLE, 1)
        yield
