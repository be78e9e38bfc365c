"""A repair checks indexes against the member's own rows, since the leader's may be wrong too."""

from wolfscale.mysql.generated_columns import IN_GLOBAL_ZONE
from wolfscale.replication.comparison.indexes import Index, all_indexes, indexes_of
from wolfscale.replication.comparison.reader import Scanner, rows_of
from wolfscale.replication.comparison.rows import Table

REBUILD = "FORCE, ALGORITHM=INPLACE"
"""This change builds all indexes again; a copy would also compute stored generated columns again."""


async def has_wrong_index(reader: Scanner, table: Table) -> bool:
    """Return whether an index does not fit the rows or is out of order, on a server that nobody writes to."""
    if not (indexes := indexes_of(table)):
        return False
    sums = ", ".join(f"SUM({index.hash})" for index in indexes)
    [wanted] = await rows_of(reader, f"{IN_GLOBAL_ZONE} SELECT {sums} FROM {table.with_history} USE INDEX ()")
    for index, total in zip(indexes, wanted, strict=True):
        fitted = await index.fitted(reader)
        if await fitted.is_out_of_order(reader, "TRUE") or await _checksum(reader, fitted) != int(total or 0):
            return True
    return False


async def has_misplaced_rows(reader: Scanner, table: Table) -> bool:
    """Return whether an index is out of order that stores the rows, or by whose ranges they are compared.

    A repair by ranges would miss rows then, and a rebuild in place does not sort by the primary key.
    """
    for index in all_indexes(table):
        finds_rows = index.is_clustered or (index.key and table.key[:1] == (index.key[0].column,))
        if finds_rows and await (await index.fitted(reader)).is_out_of_order(reader, "TRUE"):
            return True
    return False


async def _checksum(reader: Scanner, index: Index) -> int:
    """Add up an index by ranges as a comparison does, since one scan would hide entries that ranges miss."""
    total, rest = 0, "TRUE"
    while rest != "FALSE":
        cut = await index.cut(reader, rest, gaps=False)
        [(_, checksum)] = await rows_of(reader, index.checksum(cut.chunk))
        total, rest = total + int(checksum or 0), cut.rest
    return total
