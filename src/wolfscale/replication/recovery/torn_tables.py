"""A table is torn if a crash has left its .frm file and InnoDB's dictionary at different statements."""

import re
from collections.abc import Mapping, Sequence

import trio

from wolfscale.mysql.catalog import Catalog, TableColumn
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Row
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.names import folded, lower_case
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.definition_files import DefinitionFiles, file_stem, read_file

_NOT_NULL, _VIRTUAL = 0x100, 0x2000
"""These are bits of a column's `prtype` (MariaDB storage/innobase/include/data0type.h)."""
_TYPE_MASK, _COLLATION_SHIFT, _COLLATION_MASK = 0xFF, 16, 0x7FFF
"""A column's `prtype` also has the code of its type in the protocol, and the id of its collation."""
_TYPES = {
    name: code
    for code, names in {
        1: "tinyint",
        2: "smallint",
        3: "int",
        4: "float",
        5: "double",
        8: "bigint",
        9: "mediumint",
        10: "date",
        11: "time",
        12: "datetime",
        15: "varchar varbinary",
        246: "decimal",
        252: "tinytext text mediumtext longtext tinyblob blob mediumblob longblob",
        254: "char binary",
    }.items()
    for name in names.split()
}
_COLLATION_IDS = (
    "SELECT collation_name, id FROM information_schema.collations WHERE id IS NOT NULL /*M!101000 UNION "
    "SELECT full_collation_name, id FROM information_schema.collation_character_set_applicability */"
)
_UNIQUE = 2
"""This is a bit of an index's type (dict0mem.h)."""
_UNFINISHED = "?"
"""The name of an index whose ALTER has not committed is shown with this prefix."""
_HIDDEN = re.compile(r"row_start|row_end|fts_doc_id", re.IGNORECASE)
"""The server may add columns of these names, which information_schema does not show."""


async def is_torn(database: Database, table: TableName) -> bool:
    """Return whether a table cannot be opened as InnoDB has it; one that does not exist at all is not torn.

    Raises:
        ServerError, ConnectionLost: the server refused a query, or is gone.
        OSError: a file cannot be read.
    """
    stem = await stem_of(database, table)
    frm = await trio.to_thread.run_sync(read_file, database.data_directory, f"{stem}.frm")
    ids = await table_ids(database, stem)
    if not frm or DefinitionFiles(frm=frm).is_view:
        return bool(ids)
    try:
        await database.query(f"SELECT 1 FROM {identifier(table.schema)}.{identifier(table.name)} LIMIT 0")
    except ServerError:
        return True
    return bool(ids) and not (
        await _has_columns(database, table, ids[0]) and await _has_indexes(database, table, ids[0])
    )


async def stem_of(database: Database, table: TableName) -> str:
    """Return the path of a table's files without a suffix, which is also its name in InnoDB's dictionary."""
    lowered = TableName(*map(lower_case, table))
    is_folded = table != lowered and await database.value("SELECT @@lower_case_table_names") == "1"
    return file_stem(lowered if is_folded else table)


async def table_ids(database: Database, stem: str) -> Sequence[int]:
    """Return InnoDB's ids of a table, or of its partitions."""
    condition = f"BINARY SUBSTRING_INDEX(name, '#P#', 1) = {literal(stem)}"
    sql = f"SELECT table_id FROM information_schema.innodb_sys_tables WHERE {condition} ORDER BY name"
    return [int(number or 0) for (number,) in await _rows(database, sql)]


async def _has_columns(database: Database, table: TableName, table_id: int) -> bool:
    rows = await _rows(
        database,
        f"SELECT name, prtype, len FROM information_schema.innodb_sys_columns "
        f"WHERE table_id = {table_id} AND NOT prtype & {_VIRTUAL} ORDER BY pos",
    )
    stored = [row for row in rows if not _HIDDEN.fullmatch(row[0] or "")]
    columns = (await Catalog(database.query).columns([table]))[table]
    defined = [each for each in columns if not ("VIRTUAL" in each.extra or _HIDDEN.fullmatch(each.name))]
    collations = {name or "": int(number or 0) for name, number in await _rows(database, _COLLATION_IDS)}
    return len(stored) == len(defined) and all(
        folded(name or "") == folded(column.name)
        and _has_type(column, int(flags or 0), collations)
        and column.is_nullable != bool(int(flags or 0) & _NOT_NULL)
        # A compressed column has one more byte.
        and (not re.fullmatch(r"var\w+\(\d+\)", column.full_type) or int(size or 0) == column.max_bytes)
        for (name, flags, size), column in zip(stored, defined, strict=True)
    )


def _has_type(column: TableColumn, flags: int, collations: Mapping[str, int]) -> bool:
    """Return whether InnoDB has a column's type and collation, as far as its dictionary records them."""
    if column.type not in _TYPES:
        return True
    collation = flags >> _COLLATION_SHIFT & _COLLATION_MASK
    return (
        _TYPES[column.type] == flags & _TYPE_MASK and collations.get(column.collation, collation) == collation
    )


async def _has_indexes(database: Database, table: TableName, table_id: int) -> bool:
    rows = await _rows(
        database,
        f"SELECT i.name, f.name, i.type & {_UNIQUE} FROM information_schema.innodb_sys_indexes i "
        "JOIN information_schema.innodb_sys_fields f USING (index_id) "
        f"WHERE table_id = {table_id} ORDER BY pos",
    )
    parts = (await Catalog(database.query).indexes([table]))[table]
    stored = [(key or "", column or "", unique != "0") for key, column, unique in rows]
    defined = [(each.key, each.column, each.is_unique) for each in parts if each.type != "VECTOR"]
    hashed = {each.key for each in parts if each.type == "HASH"}

    def by_index(found: Sequence[tuple[str, str, bool]]) -> dict[str, list[tuple[str, bool]]]:
        indexes: dict[str, list[tuple[str, bool]]] = {}
        for key, column, is_unique in found:
            if key in hashed:  # InnoDB knows such an index only by a hidden column
                indexes[folded(key)] = []
            elif not (_HIDDEN.fullmatch(column) or key.startswith(_UNFINISHED)):
                indexes.setdefault(folded(key), []).append((folded(column), is_unique))
        return indexes

    return by_index(stored) == by_index(defined)


async def _rows(database: Database, sql: str) -> list[Row]:
    return (await database.query(sql)).rows
