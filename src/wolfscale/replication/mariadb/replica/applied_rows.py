"""The node counts the rows that a replica has applied of its open transaction (MARIADB.md, 41).

The transaction's undo records include the rows of cascades. The server's handler calls do not, but they are
one sum for all threads since the start. The counter that rises more slowly is nearer to the logged rows.
"""

from dataclasses import dataclass

import trio

from wolfscale.mysql.catalog import Query
from wolfscale.replication.mariadb.replica.replica_threads import BESIDE

_TRANSACTION = (
    "SELECT trx_id, trx_rows_modified FROM information_schema.innodb_trx "
    "JOIN information_schema.processlist ON id = trx_mysql_thread_id "
    f"WHERE user = 'system user' AND IFNULL(info, '') NOT LIKE '{BESIDE}%' "
    "ORDER BY trx_rows_modified DESC LIMIT 1"
)
_CALLS = "SHOW GLOBAL STATUS WHERE variable_name IN ('Handler_write', 'Handler_update', 'Handler_delete')"


@dataclass(frozen=True, slots=True, kw_only=True)
class RowCounters:
    """This record holds both counters at one time."""

    at: float
    transaction: str | None
    undo_records: int
    handler_calls: int

    def since(self, earlier: RowCounters) -> tuple[float, float] | None:
        """Return all rows that the transaction has applied, and its rows a second; None without progress."""
        records = self.undo_records - earlier.undo_records
        rows = min(records, self.handler_calls - earlier.handler_calls)
        return (self.undo_records * rows / records, rows / (self.at - earlier.at)) if rows > 0 else None


async def row_counters(query: Query) -> RowCounters | None:
    """Read the counters for the largest InnoDB transaction of the replica threads; None if they have none.

    Raises:
        ServerError, ConnectionLost: a query failed.
    """
    for transaction, records in (await query(_TRANSACTION)).rows:
        calls = sum(int(value or 0) for _, value in (await query(_CALLS)).rows)
        return RowCounters(
            at=trio.current_time(),
            transaction=transaction,
            undo_records=int(records or 0),
            handler_calls=calls,
        )
    return None
