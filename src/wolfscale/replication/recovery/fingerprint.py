"""A fingerprint of the definitions that a statement changes shows after a crash whether it has run.

MariaDB writes a new random version into each .frm file. So the fingerprint also changes if two tables or
columns that look alike swap their names. No table is opened, since an ALTER beside the leader's may have
locked it.
"""

import hashlib
import re
from collections.abc import Sequence
from pathlib import Path

import trio

from wolfscale.mysql.binlog.events import Statement
from wolfscale.mysql.binlog.repetition import head_of
from wolfscale.mysql.literals import literal
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.definition_files import read_file
from wolfscale.replication.recovery.scope import GRANT_TABLES
from wolfscale.replication.recovery.torn_tables import stem_of, table_ids

_KEPT_IN_TABLES = {
    "USER": "CHECKSUM TABLE " + ", ".join(f"mysql.{name}" for name in GRANT_TABLES) + " EXTENDED",
    "EVENT": "SELECT db, name FROM mysql.event ORDER BY db, name",
}
_FOREIGN_KEYS = re.compile(r"FOREIGN|REFERENCES|CONSTRAINT", re.IGNORECASE)
_EXCHANGE = re.compile(r"EXCHANGE", re.IGNORECASE)
_VIEWS_TIME = re.compile(rb"\ntimestamp=.*")
"""The undoing of a view's rename leaves a new time in its file."""


async def fingerprint(database: Database, statement: Statement) -> str:
    """Return a digest of what a statement changes; nothing for a statement that may simply run again.

    Raises:
        ServerError, ConnectionLost: the server refused a query, or is gone.
        OSError: a file cannot be read.
    """
    head = head_of(statement.sql)
    if head.is_repeatable:
        return ""
    if sql := _KEPT_IN_TABLES.get(head.object):
        return _digest([list(row) for row in (await database.query(sql)).rows])
    directory, tables = database.data_directory, statement.changed_tables
    if tables is None:
        stems = await trio.to_thread.run_sync(_all_stems, directory)
    else:
        stems = [await stem_of(database, table) for table in sorted(tables) if table.is_valid]
    found: list[object] = [await trio.to_thread.run_sync(_definitions, directory, stems)]
    # InnoDB reads its whole dictionary for each of these queries, so only some statements pay for them.
    if stems and _FOREIGN_KEYS.search(statement.sql):
        keys = await database.query(
            "SELECT CONCAT_WS(' ', id, ref_name, type) FROM information_schema.innodb_sys_foreign "
            f"WHERE for_name IN ({', '.join(map(literal, stems))}) ORDER BY BINARY id, BINARY for_name"
        )
        found += [key for (key,) in keys.rows]
    if _EXCHANGE.search(statement.sql) and "PARTITION" in statement.sql.upper():
        for stem in stems:
            found += await table_ids(database, stem) or await trio.to_thread.run_sync(
                _inodes, directory, stem
            )
    return _digest(found)


def _all_stems(directory: Path) -> list[str]:
    stems = (f"{path.parent.name}/{path.stem}" for path in directory.glob("*/*.frm"))
    return sorted(stem for stem in stems if re.fullmatch(r"[\w@/]+", stem, re.ASCII))


def _definitions(directory: Path, stems: Sequence[str]) -> dict[str, str]:
    return {stem: _digest(_VIEWS_TIME.sub(b"", read_file(directory, f"{stem}.frm"))) for stem in stems}


def _inodes(directory: Path, stem: str) -> list[int]:
    return sorted(path.stat().st_ino for path in directory.glob(f"{stem}.*"))


def _digest(value: object) -> str:
    return hashlib.blake2b(repr(value).encode(), digest_size=16).hexdigest()
