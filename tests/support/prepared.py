"""Tests run single prepared statements with this function."""

from wolfscale.mysql.prepared_client import Bound, KeptStatements


async def execute(connection, sql, parameters=()):
    """Prepare a statement and execute it once."""
    return await KeptStatements(connection).execute(Bound(sql, parameters))
