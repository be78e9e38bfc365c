"""This module finishes the interrupted statements about which only InnoDB's dictionary can decide."""

from collections.abc import Awaitable, Callable, Collection

import trio

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.literals import identifier
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.filesystem import replace_servers_file
from wolfscale.replication.mariadb.par_files import restore_par_files
from wolfscale.replication.recovery.node_record import InterruptedDdl
from wolfscale.replication.recovery.torn_tables import is_torn, stem_of, table_ids


async def finish_ddl(
    database: Database, interrupted: Collection[InterruptedDdl], boot: Callable[[], Awaitable[None]]
) -> None:
    """Do what the DDL log has left undone on a running server; `boot` starts the server after a kill.

    Raises:
        WolfScaleError: the server refused a step, is gone, or does not start again.
        OSError: a file cannot be read or written.
    """
    if interrupted:  # a .par file may only now have the name of its .frm file
        await trio.to_thread.run_sync(restore_par_files, database.data_directory)
    for each in interrupted:
        draft = trio.Path(database.data_directory / each.draft)
        if each.draft and await draft.exists():
            await _choose_definition(database, each.tables[0], draft, boot)
        for table in each.tables if each.may_drop else ():
            await _finish_drop(database, table)


async def _choose_definition(
    database: Database, table: TableName, draft: trio.Path, boot: Callable[[], Awaitable[None]]
) -> None:
    """Give a table the new definition of an ALTER if only that one fits (MARIADB.md, 16.12)."""
    frm = database.data_directory / f"{await stem_of(database, table)}.frm"
    for definition in (await draft.read_bytes(), await trio.Path(frm).read_bytes()):
        if not await is_torn(database, table):
            await draft.with_suffix(".par").unlink(missing_ok=True)
            await draft.unlink()
            return
        # InnoDB refuses a table that it has once opened with another definition.
        await database.kill()
        await trio.to_thread.run_sync(replace_servers_file, frm, definition)
        await boot()


async def _finish_drop(database: Database, table: TableName) -> None:
    """Drop a table of which nothing is left but its definition or its triggers (MARIADB.md, 16.15)."""
    stem = await stem_of(database, table)
    suffixes = {path.suffix for path in await trio.Path(database.data_directory).glob(f"{stem}[.#]*")}
    if not suffixes or suffixes - {".frm", ".TRG"} or await table_ids(database, stem):
        return
    if ".frm" not in suffixes or await is_torn(database, table):
        name = f"{identifier(table.schema)}.{identifier(table.name)}"
        await database.query(f"SET STATEMENT sql_log_bin=0 FOR DROP TABLE IF EXISTS {name}")
