"""This module drops the copies of tables that an ALTER was filling, and that no DDL log has removed.

A clone has no files of such a copy, but InnoDB's dictionary still has it, with its foreign keys. A copy stays
if its ALTER may have begun to rename files, since it may then have the only rows or the only definition.
"""

from collections.abc import Sequence
from pathlib import Path

import trio

from wolfscale.common import logs
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.mariadb.database import Database

log = logs.logger("wolfscale.replication.orphans")

_FILE_NAME = "#mysql50#"
"""MariaDB takes the rest of a name with this prefix as the name of a file."""
_IN_DICTIONARY = "SELECT name FROM information_schema.innodb_sys_tables WHERE name LIKE '%/#sql-alter-%'"


async def drop_alter_leftovers(database: Database, *, deletes_files: bool) -> None:
    """Drop the copies on a server that has just booted, and so runs no ALTER.

    Args:
        database: the server.
        deletes_files: whether the files that DROP TABLE leaves of a copy are deleted.

    Raises:
        ServerError, ConnectionLost: the server refused a query, or is gone.
        OSError: a file cannot be read or deleted.
    """
    copies = await trio.to_thread.run_sync(_copies, database.data_directory)
    in_dictionary = set()
    for (found,) in (await database.query(_IN_DICTIONARY)).rows:
        directory, _, name = (found or "").partition("#P#")[0].partition("/")
        copies.setdefault((directory, name), [])
        in_dictionary.add((directory, name))
    for (directory, name), paths in copies.items():
        shown = database.data_directory / directory / name
        if await trio.to_thread.run_sync(_may_be_needed, shown, paths, (directory, name) in in_dictionary):
            log.warning(
                "keeping the temporary files of an interrupted ALTER, which may hold the table's data: "
                "check the table",
                path=shown,
            )
            continue
        log.info("dropping the temporary table of an interrupted ALTER", path=shown)
        async with await database.connect() as connection:
            # A prepared XA transaction may hold a lock on a table that a foreign key refers to.
            await connection.query("SET sql_log_bin=0, foreign_key_checks=0, innodb_lock_wait_timeout=1")
            try:
                decoded = f"SELECT CONVERT(_filename {literal(directory.encode())} USING utf8mb4)"
                schema = (await connection.query(decoded)).value or ""
                await connection.query(
                    f"DROP TABLE IF EXISTS {identifier(schema)}.{identifier(_FILE_NAME + name)}"
                )
            except ServerError as error:
                log.warning(
                    "the temporary table of an interrupted ALTER could not be dropped, "
                    "and stays until the next recovery",
                    path=shown,
                    reason=str(error),
                )
        # InnoDB does not know a file whose creation it had not logged yet.
        known = f"SUBSTRING_INDEX(name, '#P#', 1) = {literal(f'{directory}/{name}')}"
        sql = f"SELECT 1 FROM information_schema.innodb_sys_tables WHERE {known}"
        if deletes_files and not await database.value(sql):
            for path in paths:
                await trio.Path(path).unlink(missing_ok=True)


def _may_be_needed(copy: Path, paths: Sequence[Path], is_in_dictionary: bool) -> bool:
    """Return whether the old table has been set aside, or the copy has lost its definition or its rows."""
    backup = copy.name.replace("#sql-alter-", "#sql-backup-")
    suffixes = {path.suffix for path in paths}
    # Partitions in the system tablespace have no file but the .par file, which a clone lacks too.
    has_rows = bool(suffixes - {".frm", ".par"}) or (is_in_dictionary and ".par" in suffixes)
    return any(copy.parent.glob(f"{backup}[.#]*")) or (".frm" in suffixes) != has_rows


def _copies(directory: Path) -> dict[tuple[str, str], list[Path]]:
    """Return the files of each copy, by its schema's directory and its name."""
    copies: dict[tuple[str, str], list[Path]] = {}
    for path in directory.glob("*/#sql-alter-*"):
        copies.setdefault((path.parent.name, path.stem.partition("#P#")[0]), []).append(path)
    return copies
