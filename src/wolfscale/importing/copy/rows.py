"""This module moves the rows of a table from a session on the source into the cluster's empty table."""

from collections.abc import Callable

import trio

from wolfscale.changes import Changes
from wolfscale.importing.copy.catalog import Kind, Name
from wolfscale.importing.copy.columns import transfer_of
from wolfscale.importing.copy.dump import dump
from wolfscale.importing.copy.loaders import Insert
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection


async def copy_rows(
    session: Connection,
    table: TableName,
    loaders: trio.abc.SendChannel[Insert],
    count: Callable[[int, int], None],
) -> None:
    """Copy the rows that a session sees, and return once the cluster has committed them all.

    Args:
        session: a session on the source, after `catalog.prepare`.
        table: the table, which has no triggers on the cluster.
        loaders: the result of `open_loaders`, which several calls may share.
        count: is told the rows and the bytes of each statement that is committed.

    Raises:
        ImportFailed: mariadb-dump is missing or has failed.
        ConnectionLost, ServerError: the source cannot be read.
    """
    name = Name(kind=Kind.TABLE, database=table.schema, name=table.name)
    if await session.value(f"SELECT 1 FROM {name.quoted} LIMIT 1") is None:
        return
    transfer, changes, uncommitted = await transfer_of(session, name), Changes(), 0

    def loaded(insert: Insert) -> None:
        nonlocal uncommitted
        uncommitted -= 1
        count(insert.statement.count(b"\n") + 1, len(insert.statement))
        changes.notify()

    async def take(rows: bytes) -> None:
        nonlocal uncommitted
        uncommitted += 1
        await loaders.send(
            Insert(table=name, transfer=transfer, statement=transfer.insert + rows, loaded=loaded)
        )

    await dump(session, name, transfer.select, take)
    await changes.wait_until(lambda: not uncommitted)
