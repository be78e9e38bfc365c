"""Loaders insert rows on the leader in parallel, each statement exactly once.

A loader stores the statement's number in a row of its own, in the same transaction. After a lost connection
that row tells whether the statement was committed, even if the table has no key.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass

import trio

from wolfscale.cluster.client.target import Target, on_leader
from wolfscale.importing.copy.catalog import Name
from wolfscale.importing.copy.columns import Transfer
from wolfscale.importing.copy.definitions import LENIENT_MODE
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.records import TABLE
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ProtocolError, ServerError
from wolfscale.mysql.prepared_client import execute_bulk

# With unique_checks off as well, InnoDB could lose rows (MARIADB.md, 31.25).
SESSION = (
    f"SET NAMES binary, sql_mode='{LENIENT_MODE}', foreign_key_checks=0, check_constraint_checks=0, "
    "unique_checks=1, innodb_strict_mode=0"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Insert:
    """An insert is one statement with rows of a table.

    Attributes:
        rows: `count` rows of the transfer's query, as the source has sent them.
        loaded: is called after its commit.
    """

    table: Name
    transfer: Transfer
    rows: bytes
    count: int
    loaded: Callable[[Insert], None]

    async def prepare(self, connection: Connection) -> None:
        """Make a session ready for `run`, outside a transaction.

        Raises:
            ImportFailed: a row is too long.
        """
        # The server would hang up, which looks like a change of leader.
        limit = int(await connection.value("SELECT @@max_allowed_packet") or 0)
        if len(self.rows) + len(self.transfer.insert) >= limit:
            raise ImportFailed(
                f"a row of {self.table} takes {len(self.rows)} bytes, which is more than the cluster's "
                "max_allowed_packet: shorten it on the source"
            )
        for statement in self.transfer.before:
            await connection.query(statement)

    async def run(self, connection: Connection) -> None:
        """Insert the rows."""
        await execute_bulk(connection, self.transfer.insert, self.rows)
        if self.transfer.after:
            await connection.query(self.transfer.after)


@asynccontextmanager
async def open_loaders(
    target: Target, jobs: int, records: str = TABLE
) -> AsyncIterator[trio.abc.SendChannel[Insert]]:
    """Yield the channel of this many loaders, and in the end wait for their last commits.

    The loaders keep their rows in the table `records`, which no other copy may use meanwhile.

    Raises:
        ImportFailed: the cluster refuses a statement.
    """
    await _forget(target, records)
    inserts, waiting = trio.open_memory_channel[Insert](0)
    async with trio.open_nursery() as nursery, inserts:
        for index in range(jobs):
            nursery.start_soon(_load, target, records, index, waiting)
        yield inserts
    await _forget(target, records)


async def _forget(target: Target, records: str) -> None:
    await on_leader(target, lambda leader: leader.query(f"DELETE FROM {records} WHERE name LIKE 'loader-%'"))


async def _load(target: Target, records: str, index: int, inserts: trio.abc.ReceiveChannel[Insert]) -> None:
    number = 0
    current: Insert | None = None

    async def work(connection: Connection) -> None:
        nonlocal number, current
        await connection.query(SESSION)
        while current := current or await anext(inserts, None):
            await current.prepare(connection)
            await connection.query("BEGIN")
            # This waits for an earlier attempt that is still committing.
            marked = await connection.query(
                f"INSERT INTO {records} VALUES ('loader-{index}', '{number}') "
                "ON DUPLICATE KEY UPDATE value = VALUES(value)"
            )
            if marked.affected_rows:
                await current.run(connection)
            await connection.query("COMMIT")
            current.loaded(current)
            number, current = number + 1, None

    try:
        await on_leader(target, work)
    except (ProtocolError, ServerError) as error:
        subject = f"rows of {current.table}" if current else "a session for the copy"
        raise ImportFailed(
            f"the cluster has refused {subject} with error {error}: remove the cause"
        ) from error
