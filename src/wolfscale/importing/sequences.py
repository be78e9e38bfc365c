"""Following moves no sequence, and AUTO_INCREMENT only past committed rows, so both are advanced here."""

from collections.abc import Sequence

from wolfscale.cluster.client.target import Target, on_leader
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.source import is_mysql
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import literal
from wolfscale.replication.comparison.reader import quoted

LOCK_WAIT_SECONDS = 10

_NO_REBUILD = ", ALGORITHM=NOCOPY"
_STATE = "SELECT cycle_count, next_not_cached_value, increment, minimum_value, maximum_value FROM "


async def advance_sequences(source: Connection, target: Target, databases: Sequence[str]) -> list[str]:
    """Advance the cluster's sequences and AUTO_INCREMENT counters past all that the source has reserved.

    Returns:
        A note for each counter that stays behind, since MariaDB would rebuild its table.

    Raises:
        ImportFailed: a client's transaction keeps a table open.
    """
    if is_mysql(source):
        await source.query("SET SESSION information_schema_stats_expiry=0")
    sequences, counters = await _listed(source, databases)
    theirs = {name: await _state(source, name) for name in sequences}

    async def advance(cluster: Connection) -> list[str]:
        calls = {name: _call(name, state, await _state(cluster, name)) for name, state in theirs.items()}
        behind = {name: f"SELECT {call}" for name, call in calls.items() if call}
        _, ours = await _listed(cluster, databases)
        behind |= {
            name: f"ALTER TABLE {quoted(name)} AUTO_INCREMENT={value}{_NO_REBUILD}"
            for name, value in counters.items()
            if ours.get(name, value) < value
        }
        if not behind:
            return []
        await cluster.query(f"SET SESSION lock_wait_timeout={LOCK_WAIT_SECONDS}, innodb_strict_mode=0")
        async with target.marked_ddl(cluster, behind):
            return [
                f"{quoted(name)} may issue the ids of deleted rows again; this prevents it, but rebuilds "
                f"the table: {statement.removesuffix(_NO_REBUILD)}"
                for name, statement in behind.items()
                if not await _advance(cluster, name, statement)
            ]

    return await on_leader(target, advance) if theirs or counters else []


async def sequence_notes(cluster: Connection, databases: Sequence[str]) -> list[str]:
    """Return lines that name the cluster's sequences, for an operator who must advance them by hand."""
    sequences, _ = await _listed(cluster, databases)
    lines = [f"  SELECT SETVAL({quoted(name)}, THE LAST VALUE IN USE);" for name in sorted(sequences)]
    warning = "sequences: they may repeat values that rows have; before applications write, run"
    return [warning, *lines] if lines else []


async def _listed(
    connection: Connection, databases: Sequence[str]
) -> tuple[list[TableName], dict[TableName, int]]:
    """Return a server's sequences, and the next AUTO_INCREMENT value of each table that has one."""
    sequences, counters = [], {}
    for database in databases:
        listed = await connection.query(
            "SELECT table_name, table_type, auto_increment FROM information_schema.tables "
            f"WHERE table_schema = {literal(database)}"
        )
        for table, kind, value in listed.rows:
            if kind == "SEQUENCE":
                sequences.append(TableName(database, table or ""))
            elif value:
                counters[TableName(database, table or "")] = int(value)
    return sequences, counters


async def _advance(cluster: Connection, name: TableName, statement: str) -> bool:
    """Run a statement; return False if it would rebuild the table, as with a UNIQUE key USING HASH."""
    try:
        await cluster.query(statement)
    except ServerError as error:
        if error.errno == Errno.LOCK_WAIT_TIMEOUT:
            raise ImportFailed(
                f"the next value of {quoted(name)} cannot be set while a transaction on the cluster uses "
                "it: end that transaction, and try again"
            ) from error
        if error.errno in (Errno.ALTER_OPERATION_NOT_SUPPORTED, Errno.ALTER_OPERATION_NOT_SUPPORTED_REASON):
            return False
        raise
    return True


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
