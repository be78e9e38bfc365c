"""This module deletes the tablespace files that a crash has left, and that InnoDB no longer knows.

InnoDB ignores such a file for good (MARIADB.md, 16.16). It takes disk space, `DROP DATABASE` fails on it, and
mariadb-backup refuses one that is blank. An unknown file stays unless a crash explains it, since an
administrator may have put it there.
"""

import re
from collections.abc import Collection
from pathlib import Path

import trio

from wolfscale.common import logs
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.recovery.node_record import InterruptedDdl
from wolfscale.replication.recovery.torn_tables import stem_of

log = logs.logger("wolfscale.replication.orphans")

HEADER_BYTES = 4096
"""InnoDB's smallest page has this size; a tablespace's first page has its id, size and checksum within it."""

_SPACE_ID = slice(34, 38)
"""Each page has the id of its tablespace here (FIL_PAGE_SPACE_ID in storage/innobase/include/fil0fil.h)."""
_INTERNAL = re.compile(r"#sql-(ib\d|backup-)|FTS_[0-9a-f]{16}_")
"""The server gives these names to a table that it is about to drop, and to the parts of a FULLTEXT index."""
_IN_DICTIONARY = "SELECT name, space FROM information_schema.innodb_sys_tables"
_LOADED = "SELECT space FROM information_schema.innodb_sys_tablespaces"


async def remove_orphans(database: Database, interrupted: Collection[InterruptedDdl]) -> None:
    """Delete the orphans of a server that has just executed its DDL log, which named these statements.

    Raises:
        ServerError, ConnectionLost: the server returned an error or is gone.
        OSError: a file cannot be read or deleted.
    """
    stems = {await stem_of(database, table) for statement in interrupted for table in statement.tables}
    stems.update(stem for statement in interrupted for stem in statement.stems)
    suspects = await trio.to_thread.run_sync(suspect_tablespaces, database.data_directory, stems)
    if not suspects:
        return
    tables = (await database.query(_IN_DICTIONARY)).rows
    names, spaces = {name for name, _ in tables}, {space for _, space in tables}
    # InnoDB's table names use the same encoding as the file names.
    unknown = {path: id for path, id in suspects.items() if f"{path.parent.name}/{path.stem}" not in names}
    if unknown:
        # InnoDB deletes a file that it has loaded, and its next recovery would miss one that we had deleted.
        spaces |= {space for (space,) in (await database.query(_LOADED)).rows}
    for path, id in unknown.items():
        # A table has its rows under another name if a power cut has undone the rename of the file.
        if id is None or str(id) not in spaces:
            log.warning("deleting an orphaned tablespace file that a crash left behind", path=path)
            await trio.Path(path).unlink(missing_ok=True)


def suspect_tablespaces(directory: Path, stems: Collection[str]) -> dict[Path, int | None]:
    """Return the .ibd files that a crash may have left, each with its tablespace id; a blank one has None.

    These are the blank files, the server's internal ones, and those of the tables with these stems. The call
    blocks, and reads a page of each file.

    Raises:
        OSError: a file cannot be read.
    """
    found: dict[Path, int | None] = {}
    for path in directory.glob("*/*.ibd"):
        try:
            with path.open("rb") as file:
                header = file.read(HEADER_BYTES)
        except FileNotFoundError:  # InnoDB's purge has just deleted it
            continue
        if not any(header):
            found[path] = None
        elif _INTERNAL.match(path.name) or f"{path.parent.name}/{path.stem.partition('#P#')[0]}" in stems:
            found[path] = int.from_bytes(header[_SPACE_ID])
    return found
