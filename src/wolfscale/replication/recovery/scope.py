"""The scope of a doubt is the part of a server's data that may differ from the cluster's.

Names come from statements in any character set and from file names, so a scope holds them as keys: in lower
case, and with each run of unusual characters as one question mark. A key may cover a table too many, but
never one too few.
"""

import contextlib
import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

import msgspec

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.names import lower_case
from wolfscale.replication.mariadb.filesystem import CLOCK_SECONDS

SYSTEM_SCHEMA = "mysql"
PROGRAM_TABLES = (TableName(SYSTEM_SCHEMA, "event"), TableName(SYSTEM_SCHEMA, "proc"))
GRANT_TABLES = (
    "global_priv",
    "db",
    "tables_priv",
    "columns_priv",
    "procs_priv",
    "proxies_priv",
    "roles_mapping",
)

_UNUSUAL = re.compile(r"[^0-9A-Za-z_]+")
_ENCODED = re.compile(r"@[0-9a-f]{4}|@..")
"""MariaDB writes an unusual character of a file name in one of these forms (`my_wc_mb_filename`)."""
_NON_TRANSACTIONAL = frozenset({".MYD", ".MYI", ".MAD", ".CSV", ".ARZ"})
"""Aria's index files are left out, since its recovery rewrites the header of each table that was open."""
_CHANGED_AT_ONCE = frozenset({".MYD", ".CSV", ".ARZ"})
"""MyISAM, CSV and ARCHIVE write changed rows straight into files with these suffixes."""
_ARIA_BASE_POSITION, _ARIA_BORN_TRANSACTIONAL = 12, 106
"""These are offsets in the header of Aria's index file, and in its base section (`_ma_base_info_write`)."""


class Scope(msgspec.Struct, frozen=True, kw_only=True):
    """A scope lists what must be compared with the leader's data before a server may be used again.

    Attributes:
        tables: the keys of the tables whose rows and definitions are in doubt.
        definitions: whether any other definition, stored program or account may differ too.
        everything: whether all rows are in doubt, since nothing shows which ones are.
    """

    tables: frozenset[str] = frozenset()
    definitions: bool = False
    everything: bool = False

    @classmethod
    def of(cls, tables: Iterable[TableName] | None, *, definitions: bool = False) -> Scope:
        """Return the scope of these tables, or of everything if they are unknown."""
        if tables is None:
            return EVERYTHING
        return cls(tables=frozenset().union(*map(_keys_of, tables)), definitions=definitions)

    def __or__(self, other: Scope) -> Scope:
        return Scope(
            tables=self.tables | other.tables,
            definitions=self.definitions or other.definitions,
            everything=self.everything or other.everything,
        )

    def covers(self, table: TableName) -> bool:
        """Return whether a table's rows are in doubt."""
        return self.everything or not self.tables.isdisjoint(_keys_of(table))


NOTHING = Scope()
EVERYTHING = Scope(definitions=True, everything=True)


def key_of(table: TableName) -> str:
    """Return the key under which a scope holds a table."""
    return ".".join(_UNUSUAL.sub("?", part).lower() for part in table)


def _keys_of(table: TableName) -> set[str]:
    """Return the keys of a name as it is spelled and as it may be stored; the lower case of İ is ASCII."""
    return {key_of(table), key_of(TableName(*map(lower_case, table)))}


@dataclass(frozen=True, slots=True, kw_only=True)
class Traces:
    """The times of a server's files show what statements may have changed since a moment.

    Attributes:
        written: the non-transactional tables that were written.
        moved: the tables that DDL may have created, rebuilt or renamed. Such DDL changes the schema's
            directory, and nothing tells its files from the others that were written there.
    """

    written: Scope = NOTHING
    moved: Scope = NOTHING


def may_be_half_changed(path: Path, since: float) -> bool:
    """Return whether a file has rows that were written since a Unix time, and that no recovery undoes.

    Raises:
        OSError: the file cannot be read.
    """
    # The CSV tables of the system schema are each server's own logs.
    if path.suffix not in _NON_TRANSACTIONAL or path.parent.name == SYSTEM_SCHEMA:
        return False
    if path.stat().st_mtime < since - CLOCK_SECONDS:
        return False
    return not _is_crash_safe(path) if path.suffix == ".MAD" else path.suffix in _CHANGED_AT_ONCE


def _is_crash_safe(aria_data: Path) -> bool:
    with contextlib.suppress(FileNotFoundError), aria_data.with_suffix(".MAI").open("rb") as index:
        index.seek(_ARIA_BASE_POSITION)
        index.seek(int.from_bytes(index.read(2)) + _ARIA_BORN_TRANSACTIONAL)
        return index.read(1) == b"\x01"
    return False


def find_traces(directory: Path, settled_at: float, running_seconds: float) -> Traces:
    """Return the traces in a data directory since the times of a `NodeRecord`. This call blocks.

    Raises:
        OSError: a directory cannot be read.
    """
    since = settled_at - CLOCK_SECONDS
    written, moved, definitions = [], [], False
    for schema in directory.iterdir():
        if not schema.is_dir() or schema.name.startswith(("#", ".", "lost+found")):
            continue
        has_ddl = schema.stat().st_mtime >= since
        definitions |= has_ddl
        for path in schema.iterdir():
            status = path.stat()
            table = TableName(*(_ENCODED.sub("?", name) for name in (schema.name, path.stem.split("#")[0])))
            is_log = path.suffix == ".CSV" and schema.name == SYSTEM_SCHEMA
            is_written = path.suffix in _NON_TRANSACTIONAL and status.st_mtime >= since and not is_log
            if is_written or may_be_half_changed(path, settled_at - running_seconds):
                written.append(table)
            elif has_ddl and status.st_ctime >= since:
                moved.append(table)
    return Traces(written=Scope.of(written), moved=Scope.of(moved, definitions=definitions))
