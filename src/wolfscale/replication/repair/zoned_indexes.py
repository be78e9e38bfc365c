"""A repair reads and writes rows in UTC, since local time has an hour twice.

The index entries of generated columns are those of the global time zone (MARIADB.md, 40.3).
"""

from wolfscale.mysql.catalog import IndexPart, TableColumn
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.generated_columns import depending_on_zone
from wolfscale.replication.comparison.reader import Reader, catalog_of, rows_of
from wolfscale.replication.mariadb.time_zones import QUESTION


async def wrong_in_utc(reader: Reader, table: TableName) -> list[tuple[TableColumn, IndexPart]]:
    """Return the indexed columns of a table for which a session in UTC may compute other values."""
    [(_, *offsets)] = await rows_of(reader, QUESTION)
    if set(offsets) == {"00:00:00"}:
        return []
    catalog = catalog_of(reader)
    columns, parts = (await catalog.columns([table]))[table], (await catalog.indexes([table]))[table]
    return [(each, part) for each in depending_on_zone(columns) for part in parts if part.column == each.name]
