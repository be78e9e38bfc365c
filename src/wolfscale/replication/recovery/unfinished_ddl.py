"""This module finishes the interrupted statements about which only InnoDB's dictionary can decide."""

from collections.abc import Awaitable, Callable, Collection, Sequence

import trio

from wolfscale.common import logs
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.filesystem import replace_servers_file
from wolfscale.replication.mariadb.par_files import restore_par_files
from wolfscale.replication.mariadb.replica.local_changes import alter_locally
from wolfscale.replication.recovery.node_record import InterruptedDdl
from wolfscale.replication.recovery.torn_tables import is_torn, stem_of, table_ids

log = logs.logger("wolfscale.replication.recovery")

_GONE = frozenset({Errno.NO_SUCH_TABLE_IN_ENGINE, Errno.FILE_NOT_FOUND, Errno.FAILED_READ_FROM_PAR_FILE})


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
            await _choose_definition(database, each.tables, draft, boot)
        for table in each.tables if each.may_drop else ():
            await _finish_drop(database, table)


async def rebuild_chosen(database: Database, interrupted: Collection[InterruptedDdl]) -> set[TableName]:
    """Rebuild each table that had two definitions after a crash; return those that cannot be rebuilt.

    InnoDB's dictionary does not show all that decides the entries of an index. A rebuild changes the .frm
    file, so call this after deciding which statements have run, and before discarding the evidence.

    Raises:
        ServerError, ConnectionLost: the server refused a query, or is gone.
        OSError: a file cannot be read.
    """
    failed = set()
    for table in sorted({table for each in interrupted if each.draft for table in each.tables}):
        if await is_torn(database, table):
            failed.add(table)
        elif await table_ids(database, await stem_of(database, table)):
            log.warning("rebuilding a table whose ALTER a crash has interrupted", table=str(table))
            try:
                with database.waits.on(f"MariaDB is rebuilding {table}, whose ALTER a crash has interrupted"):
                    await alter_locally(database, table, "FORCE")
            except ServerError as error:
                log.error(
                    "a table whose ALTER a crash has interrupted cannot be rebuilt",
                    table=str(table),
                    reason=str(error),
                )
                failed.add(table)
    return failed


async def _choose_definition(
    database: Database, names: Sequence[TableName], draft: trio.Path, boot: Callable[[], Awaitable[None]]
) -> None:
    """Keep a table's old definition if it fits, or else finish its ALTER as MariaDB would (16.12)."""
    table, new = names[0], await draft.read_bytes()
    frm = database.data_directory / f"{await stem_of(database, table)}.frm"
    if await is_torn(database, table):
        # InnoDB refuses a table that it has once opened with another definition.
        await database.kill()
        await trio.to_thread.run_sync(replace_servers_file, frm, new)
        await boot()
    if names[1:] and await trio.Path(frm).exists() and await trio.Path(frm).read_bytes() == new:
        await _run_unlogged(database, f"RENAME TABLE {_quoted(table)} TO {_quoted(names[1])}")
    await draft.with_suffix(".par").unlink(missing_ok=True)
    await draft.unlink()


async def _finish_drop(database: Database, table: TableName) -> None:
    """Drop a table of which nothing is left but its definition or its triggers (MARIADB.md, 16.15)."""
    stem = await stem_of(database, table)
    suffixes = {path.suffix for path in await trio.Path(database.data_directory).glob(f"{stem}[.#]*")}
    if not suffixes or suffixes - {".frm", ".TRG"} or await table_ids(database, stem):
        return
    if ".frm" not in suffixes or await _is_gone_from_engine(database, table):
        await _run_unlogged(database, f"DROP TABLE IF EXISTS {_quoted(table)}")


async def _is_gone_from_engine(database: Database, table: TableName) -> bool:
    try:
        await database.query(f"SELECT 1 FROM {_quoted(table)} LIMIT 0")
    except ServerError as error:
        return error.errno in _GONE
    return False


async def _run_unlogged(database: Database, sql: str) -> None:
    try:
        await database.query(f"SET STATEMENT sql_log_bin=0 FOR {sql}")
    except ServerError as error:
        # The other tables must serve; a repair or a last resort finds what is wrong with this one.
        log.error("DDL that a crash has interrupted cannot be completed", statement=sql, reason=str(error))


def _quoted(table: TableName) -> str:
    return ".".join(map(identifier, table))
