"""The rows of sequences are not followed, so the cluster's sequences are advanced at the finish."""

from collections.abc import Sequence

from wolfscale.importing.source import is_mysql
from wolfscale.importing.target import Target, on_leader
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import literal
from wolfscale.replication.comparison.reader import quoted

_STATE = "SELECT cycle_count, next_not_cached_value, increment, minimum_value, maximum_value FROM "


async def advance_sequences(source: Connection, target: Target, databases: Sequence[str]) -> None:
    """Advance each of the cluster's sequences past all values that the source has issued or cached."""
    if is_mysql(source):
        return
    theirs = {}
    for database in databases:
        listed = await source.query(
            "SELECT table_name FROM information_schema.tables "
            f"WHERE table_schema = {literal(database)} AND table_type = 'SEQUENCE'"
        )
        for name in (TableName(database, row[0] or "") for row in listed.rows):
            theirs[name] = await _state(source, name)

    async def advance(cluster: Connection) -> None:
        calls = {name: _call(name, state, await _state(cluster, name)) for name, state in theirs.items()}
        if behind := {name: call for name, call in calls.items() if call}:
            async with target.definition(cluster, behind):
                for call in behind.values():
                    await cluster.query(f"SELECT {call}")

    if theirs:
        await on_leader(target, advance)


async def _state(connection: Connection, name: TableName) -> list[int]:
    """Return the values of `_STATE`, or nothing if there is no such sequence."""
    try:
        return [int(value or 0) for value in (await connection.query(_STATE + quoted(name))).rows[0]]
    except ServerError as error:
        if error.errno != Errno.NO_SUCH_TABLE:
            raise
        return []


def _call(name: TableName, theirs: Sequence[int], ours: Sequence[int]) -> str:
    """Return the SETVAL that brings a sequence up to the source's, or "" if it is not behind."""
    if not (theirs and ours):
        return ""
    cycle, value, *_ = theirs
    our_cycle, our_value, increment, least, greatest = ours
    direction = -1 if increment < 0 else 1
    if (our_cycle, our_value * direction) >= (cycle, value * direction):
        return ""
    # The value of a sequence that has run out is beyond its limit.
    within = min(max(value, least), greatest)
    return f"SETVAL({quoted(name)}, {within}, {int(within != value)}, {cycle})"
