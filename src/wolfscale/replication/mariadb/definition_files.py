"""MariaDB keeps a table's or view's definition in a .frm file, and a table's triggers in a .TRG file.

These files are exact, while SHOW CREATE and information_schema are not (MARIADB.md).
"""

import os
import re
from collections.abc import Hashable
from dataclasses import dataclass
from pathlib import Path

from wolfscale.mysql.catalog import Query
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.filename_charset import to_filename
from wolfscale.mysql.literals import literal
from wolfscale.replication.mariadb.filesystem import replace_servers_file
from wolfscale.replication.mariadb.frm import Frm, FrmUnreadable, parse_frm

_PATH = re.compile(r"[\w@]+/[\w@]+\.(?:frm|TRG|TRN)", re.ASCII)
_DEVICE_NAME = re.compile(r"CON|PRN|AUX|NUL|(?:COM|LPT)[1-9]", re.IGNORECASE)
"""MariaDB appends @@@ to these file names on every system (`tablename_to_filename`)."""
_QUOTED = re.compile(rb"'((?:[^'\\]|\\.)*+)'")
_ESCAPES = str.maketrans({"\\": "\\\\", "\n": "\\n", "\x1a": "\\z", "'": "\\'"})
_TRIGGER_HEAD = re.compile(rb"\A.*?\bEACH\s+ROW\b", re.IGNORECASE | re.DOTALL)
_BEYOND_ASCII = re.compile(rb"[\x80-\xff]+")


@dataclass(frozen=True, slots=True, kw_only=True)
class DefinitionFiles:
    """This record holds the contents of an object's files; those of a missing file are empty."""

    frm: bytes = b""
    triggers: bytes = b""

    @property
    def is_view(self) -> bool:
        """Return whether the files are those of a view."""
        return self.frm.startswith(b"TYPE=VIEW\n")

    @property
    def table(self) -> Frm | None:
        """Return the parsed file of a table, or None if it is a view's, or is damaged or missing."""
        try:
            return parse_frm(self.frm)
        except FrmUnreadable:
            return None

    @property
    def is_readable(self) -> bool:
        """Return whether the .frm file is there, and has the format of a table's or a view's."""
        return self.is_view or self.table is not None

    @property
    def values(self) -> Hashable:
        """Return a table's ENUM and SET values and its constant defaults."""
        return table.values if (table := self.table) else None

    @property
    def characters(self) -> Hashable:
        """Return the characters beyond ASCII of all expressions, whose other words depend on the version."""
        text = b" ".join(table.expressions) if (table := self.table) else _entry(self.frm, b"query")
        return tuple(_BEYOND_ASCII.findall(text))

    @property
    def trigger_bodies(self) -> tuple[bytes, ...]:
        """Return the triggers' bodies as their author sent them; a replica words what precedes them anew."""
        statements = _QUOTED.findall(_entry(self.triggers, b"triggers"))
        lines = (re.sub(rb"(\\\\)|\\n", lambda found: found[1] or b"\n", each) for each in statements)
        return tuple(sorted(_TRIGGER_HEAD.sub(b"", each).strip() for each in lines))


def _entry(file: bytes, key: bytes) -> bytes:
    """Return a value of a file in the format of MariaDB's sql/parse_file.cc, with its escapes."""
    return file.partition(b"\n" + key + b"=")[2].partition(b"\n")[0]


def trigger_name_file(table: str) -> bytes:
    """Return the contents of the .TRN file by which the server finds a trigger's table."""
    return f"TYPE=TRIGGERNAME\ntrigger_table={table.translate(_ESCAPES)}\n".encode()


def file_name(name: str) -> str:
    """Return the name of a database, table, trigger or partition as its files have it."""
    return to_filename(name) + "@@@" * bool(_DEVICE_NAME.fullmatch(name))


def file_stem(name: TableName) -> str:
    """Return the path, without a suffix, that a table, view or trigger has in the data directory."""
    return f"{file_name(name.schema)}/{file_name(name.name)}"


async def table_of_file(query: Query, path: Path) -> TableName:
    """Return the name of the table to which a file in the data directory belongs."""
    # A partition's file is named table#P#partition.
    encoded = [name.removesuffix("@@@") for name in (path.parent.name, path.stem.partition("#")[0])]
    names = ", ".join(f"CONVERT(_filename {literal(name.encode())} USING utf8mb4)" for name in encoded)
    [(schema, name)] = (await query(f"SELECT {names}")).rows
    return TableName(schema or "", name or "")


def read_file(directory: Path, path: str) -> bytes:
    """Return a definition's file in a data directory, or nothing if it is missing. This call blocks.

    Raises:
        OSError: the file cannot be read, or holds no definition.
    """
    try:
        with open(os.open(_checked(directory, path), os.O_RDONLY | os.O_NOFOLLOW), "rb") as file:
            return file.read()
    except FileNotFoundError:
        return b""


def write_file(directory: Path, path: str, data: bytes) -> None:
    """Replace a definition's file atomically, or remove it if there is no data. This call blocks.

    Raises:
        OSError: the file cannot be written, or holds no definition.
    """
    target = _checked(directory, path)
    if not data:
        target.unlink(missing_ok=True)
        return
    replace_servers_file(target, data)


def _checked(directory: Path, path: str) -> Path:
    if not _PATH.fullmatch(path):
        raise PermissionError(f"{path!r} is not the file of a definition")
    return directory / path
