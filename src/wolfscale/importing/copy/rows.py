"""This module moves the rows of a table from a session on the source into the cluster's empty table."""

from collections.abc import Awaitable, Callable

import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.importing.copy.catalog import Kind, Name
from wolfscale.importing.copy.columns import Transfer, transfer_of
from wolfscale.importing.copy.loaders import Insert
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.errors import RemoteProtocolError
from wolfscale.mysql.results import EOF_HEADER, ERROR_HEADER, parse_error

STATEMENT_BYTES = 1 << 20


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
        ProtocolError, ServerError: the source cannot be read.
    """
    name = Name(kind=Kind.TABLE, database=table.schema, name=table.name)
    if await session.value(f"SELECT 1 FROM {name.quoted} LIMIT 1") is not None:
        await run_transfer(session, name, await transfer_of(session, name), loaders.send, count)


async def run_transfer(
    session: Connection,
    name: Name,
    transfer: Transfer,
    send: Callable[[Insert], Awaitable[None]],
    count: Callable[[int, int], None],
) -> None:
    """Copy rows as `copy_rows` does, by a given transfer; `send` passes each statement to a loader."""
    changes, uncommitted = Changes(), 0

    def loaded(insert: Insert) -> None:
        nonlocal uncommitted
        uncommitted -= 1
        count(insert.count, len(insert.rows))
        changes.notify()

    async def take(rows: list[bytes]) -> None:
        nonlocal uncommitted
        uncommitted += 1
        await send(Insert(table=name, transfer=transfer, rows=b"".join(rows), count=len(rows), loaded=loaded))

    await _read(session, transfer.select, take)
    await changes.wait_until(lambda: not uncommitted)


async def _read(session: Connection, select: str, take: Callable[[list[bytes]], Awaitable[None]]) -> None:
    """Pass a transfer's rows to `take` as they were sent, about `STATEMENT_BYTES` at a time."""
    packets, rows, size = session.packets, list[bytes](), 0
    ends = 1 if session.capabilities & Capability.DEPRECATE_EOF else 2
    async with session.exchange() as exchange:
        await packets.command(bytes((Command.QUERY,)) + select.encode(errors="surrogateescape"))
        while ends:
            for payload in await packets.read_batch():
                if not payload:
                    raise RemoteProtocolError("a result has an empty packet")
                # Only rows begin with an empty string; the columns' definitions are not needed.
                if payload[0] == 0:
                    if rows and size + len(payload) > STATEMENT_BYTES:
                        await take(rows)
                        rows, size = [], 0
                    rows.append(payload)
                    size += len(payload)
                elif payload[0] == EOF_HEADER:
                    ends -= 1
                elif payload[0] == ERROR_HEADER:
                    exchange.over = True
                    raise parse_error(payload)
        exchange.over = True
    if rows:
        await take(rows)
