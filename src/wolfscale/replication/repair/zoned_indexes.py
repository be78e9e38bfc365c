"""A repair reads and writes rows in UTC, since local time has an hour twice.

The index entries of generated columns are those of the global time zone (MARIADB.md, 40.3).
"""

from wolfscale.mysql.time_zones import UTC_OFFSETS
from wolfscale.replication.comparison.reader import Reader, rows_of
from wolfscale.replication.comparison.rows import IndexedColumns, Table


async def wrong_in_utc(reader: Reader, table: Table) -> IndexedColumns:
    """Return the indexed columns of a table for which a session in UTC may compute other values."""
    if table.zoned and any(minutes != "0" for (minutes,) in await rows_of(reader, UTC_OFFSETS)):
        return table.zoned
    return ()
