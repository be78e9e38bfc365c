"""The node alters a replica's table for the applier's sake, on this server only."""

from contextlib import suppress
from typing import Final

import trio

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Result
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import identifier
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.definition_files import file_stem, read_file
from wolfscale.replication.mariadb.frm import FrmUnreadable, parse_frm
from wolfscale.replication.mariadb.lock_waits import lock_holders
from wolfscale.replication.mariadb.replica.applier_limits import lift_limits

_LOCK_SECONDS: Final = 5
"""Clients' transactions may block the node's statement for this long before they are killed."""
_SESSION: Final = (
    "SET SESSION sql_log_bin=0, sql_mode='', check_constraint_checks=0, max_statement_time=0, "
    "system_versioning_alter_history=KEEP, time_zone=DEFAULT"
)
"""A copy of a table keeps all rows under these settings, whatever checks their writer had switched off.

It computes generated columns again, in the time zone of the applier (MARIADB.md, 40.3).
"""


async def alter_locally(database: Database, table: tuple[str, str], change: str) -> None:
    """Alter a table, given by schema and name, without writing to the binlog.

    Raises:
        ServerError, ConnectionLost: the server refused the statement, or is gone.
    """
    changes = ", ".join([change, *await _kept_defaults(database, TableName(*table))])
    await query_locally(database, table, f"ALTER TABLE {'.'.join(map(identifier, table))} {changes}")


async def _kept_defaults(database: Database, table: TableName) -> list[str]:
    """Return the clauses without which any ALTER TABLE rounds the default of a FLOAT to six digits."""
    stem = file_stem(table)
    try:
        frm = parse_frm(await trio.to_thread.run_sync(read_file, database.data_directory, f"{stem}.frm"))
    except OSError, FrmUnreadable:
        return []  # the server reports what is wrong with the table
    # A column whose default is an expression has a zero here.
    return [
        f"ALTER {identifier(name)} SET DEFAULT {value:.17e}" for name, value in frm.floats.items() if value
    ]


async def query_locally(database: Database, table: tuple[str, str], sql: str) -> Result:
    """Run an unlogged statement on a table with the applier's limits, and kill the sessions that block it.

    Raises:
        ServerError, ConnectionLost: the server refused the statement, or is gone.
    """
    async with await database.connect() as connection, trio.open_nursery() as nursery:
        nursery.start_soon(_end_readers, database, connection.connection_id, table)
        try:
            await connection.query(_SESSION)
            await connection.query(lift_limits())
            return await connection.query(sql)
        except (ServerError, ConnectionLost) as error:
            failure = error  # the nursery would wrap it
        finally:
            nursery.cancel_scope.cancel()
    raise failure


async def _end_readers(database: Database, connection_id: int, table: tuple[str, str]) -> None:
    while True:
        await trio.sleep(_LOCK_SECONDS)
        with suppress(ServerError, ConnectionLost):
            if await database.replica.waits_for_table(connection_id):
                for holder in await lock_holders(database.query, connection_id, table=table) or ():
                    if holder.user not in {"system user", database.account.user}:
                        await database.sessions.kill(holder.connection_id)
